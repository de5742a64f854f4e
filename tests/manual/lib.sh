# shellcheck shell=bash
# Functions for the scenarios in pages/. $0 is the name of the page.
#
# A page describes the hosts zk1 to zk5. Here each host is a temporary directory and a set of free loopback ports, and `localize`
# maps the page's paths and addresses to them. Nothing else in a command changes.
set -Eeuo pipefail
export repo=$PWD
page=$repo/docs/guide/$0.md
export work=/tmp/work
output=$work/output
export JAVA_TOOL_OPTIONS='-Dzookeeper.admin.serverAddress=127.0.0.1 -Dzookeeper.admin.serverPort=0'
# The commands that `procedure` makes fail.
step_commands=(chown cp find helm install kadmin kubectl mkdir mktemp mv openssl oxkeeper scp sudo systemctl tar)
page_ports=(2181 2281 2888 3888)
mapfile -t free_ports < <("$repo/tests/manual/free-ports" 20)

fail() { echo "$*" >&2; exit 1; }
skip() { echo "$*"; exit 77; }

# on N: continues on host zkN. $root is its file system, with the permissions of the Debian package. All hosts share the working directory.
on() {
  host=$1
  export root=$work/zk$1
  [ ! -d "$root" ] || return 0

  sudo install -d "$root"/{etc/default,etc/zookeeper,opt,var/backups}
  sudo install -d -m 1777 "$root/tmp"
  sudo install -d -g oxkeeper -m 775 "$root/etc/oxkeeper"
  sudo install -d -o oxkeeper "$root/var/lib/oxkeeper-backup"
  sudo install -d -o oxkeeper -g oxkeeper -m 750 "$root"/var/{lib,log}/oxkeeper
  sudo install -d -o zookeeper -g zookeeper -m 750 "$root"/var/{lib,log}/zookeeper
}

# write_file FILE [MODE]: saves standard input as root.
write_file() { sudo install -D -m "${2:-644}" /dev/stdin "$1"; }
write_myid() { write_file "$root/var/lib/oxkeeper/myid" <<<"$host"; }
write_config() { localize | write_file "$root/etc/oxkeeper/zoo.cfg"; }
append_config() { sudo tee -a "$root/etc/oxkeeper/zoo.cfg" >/dev/null; }

# configure_member [LINE...]: makes this host one of three members, with these additional settings.
configure_member() {
  write_myid
  write_config <<END
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/oxkeeper
clientPort=2181
clientPortAddress=127.0.0.1
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
$(printf '%s\n' "$@")
END
}

# stand_in COMMAND: installs the script on standard input where sudo finds it too.
stand_in() { { echo '#!/bin/bash -eu'; cat; } | write_file "$work/bin/$1" 755; }

# port PORT [N]: the free port that stands for PORT on host zkN (default: the current host).
port() {
  local index
  for index in "${!page_ports[@]}"; do
    [ "${page_ports[index]}" != "$1" ] || echo "${free_ports[(${2:-$host} - 1) * 4 + index]}"
  done
}

# Filter: maps paths and addresses. A port without a host name belongs to the current host.
localize() {
  local rules=() n p start='(^|[[:space:]="'\''<>:@(])'
  for n in 1 2 3 4 5; do
    for p in "${page_ports[@]}"; do
      rules+=(-e "s/\b(zk${n}[: ]([0-9a-z:;.]*[:;])?)$p\b/\1$(port "$p" $n)/g")
    done
  done
  for p in "${page_ports[@]}"; do rules+=(-e "s/\b$p\b/$(port "$p")/g"); done
  sed -E "${rules[@]}" -e 's/\bzk[1-5]([: ][0-9]{5})/localhost\1/g' \
    -e "s#$start/(etc|var|opt|tmp|srv|mnt|usr/local|backups?)\b#\1$root/\2#g"
}

# Prints "LINE<tab>HEADING" for each block of the language $1.
list_blocks() {
  awk -v fence="\`\`\`$1" '/^ *```/ { if (!inside && $1 == fence) print NR "\t" heading; inside = !inside }
    !inside && sub(/^#+ /, "") { heading = $0 }' "$page"
}

# block LANGUAGE HEADING [N]: prints the localized blocks of that language under the heading, or only the Nth.
block() {
  local lines line
  lines=$(list_blocks "$1" | awk -F '\t' -v heading="$2" -v n="${3:-0}" '$2 == heading && (++seen == n || !n) { print $1 }')
  [ -n "$lines" ] || fail "$page has no $1 block ${3:-} under the heading '$2'"
  for line in $lines; do
    echo "$line" >>"$work/used"
    awk -v first="$line" 'NR == first { indent = index($0, "`") } NR > first { if (/^ *```/) exit; print substr($0, indent) }' "$page"
  done | localize
}

# section HEADING [N]: runs the `sh` blocks under the heading, or only the Nth, in this shell. Their output is left in $output.
# Do not call it in a condition, where bash would ignore the failure of all commands but the last.
section() {
  block sh "$@" >"$work/block.sh"
  sed "s/^/zk$host\$ /" "$work/block.sh"
  rm -f "$output"
  # shellcheck disable=SC1091
  . "$work/block.sh" >"$output" 2>&1
  cat "$output"
}

# procedure HEADING [N [AFTER_FAILURE...]]: like `section`, for a block that must stop at its first failure. Runs it once for each
# command that it calls, with that call failing, and then without a fault. AFTER_FAILURE checks or resets the host in between.
procedure() {
  local step status
  block sh "$1" "${2:-}" >"$work/block.sh"
  sed "s/^/zk$host\$ /" "$work/block.sh"

  for ((step = 1; ; step++)); do
    run_with_failing_step $step
    [ "$(wc -l <"$work/steps-run")" -ge $step ] || break

    [ "$(wc -l <"$work/steps-run")" -eq $step ] || fail "'$1' continued after a failure: $(tail -n +$step "$work/steps-run")"
    [ "$status" -ne 0 ] || fail "'$1' hid the failure of: $(tail -n 1 "$work/steps-run")"
    "${@:3}"
  done

  cat "$output"
  [ $step -gt 1 ] || fail "'$1' has no step that could fail"
  [ "$status" -eq 0 ] || fail "'$1' exited with status $status"
}

# Runs the block as if it were pasted into a terminal, without this shell's options, and sets $status.
run_with_failing_step() {
  local name
  install -m 666 /dev/null "$work/steps-run"
  install -m 644 /dev/stdin "$work/failing-step" <<<"$1"
  for name in "${step_commands[@]}"; do ln -s "$repo/tests/manual/step" "$work/steps/$name"; done

  status=0
  bash -c "$(declare -f); $(<"$work/block.sh")" >"$output" 2>&1 || status=$?
  rm "$work"/steps/*
}

# printed REGEX: the last section printed a matching line.
printed() { grep -Eq -- "$1" "$output" || fail "the last section did not print: $1"; }

# eventually COMMAND...: retries for up to two minutes.
eventually() {
  local deadline=$((SECONDS + 120))
  until "$@" >"$work/attempt" 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "timed out: $*: $(cat "$work/attempt")"
    sleep 0.2
  done
}

# firewall: like the firewall of deploy.md, drops this host's packets to the client ports of the others. All hosts share one
# network, so it applies to the servers' users, and holds until the next call.
firewall() {
  local n ports=()
  for n in 1 2 3; do [ $n = "$host" ] || ports+=("$(port 2181 $n),"); done
  sudo /usr/sbin/nft --file - <<END
add table inet deploy
flush table inet deploy
table inet deploy {
  chain output { type filter hook output priority 0; meta skuid { oxkeeper, zookeeper } tcp dport { ${ports[*]} } drop; }
}
END
}

# serving [N]: the server on zkN serves clients on its plaintext port.
serving() { [[ $(oxkeeper 4lw 127.0.0.1 "$(port 2181 "${1:-$host}")" srvr) == *Mode:* ]]; }
all_serving() { serving 1 && serving 2 && serving 3; }

require_all_blocks_ran() {
  local line heading
  while read -r line heading; do
    grep -qsx "$line" "$work/used" || fail "$page:$line: the scenario never ran this block under '$heading'"
  done < <(list_blocks sh)
}

print_logs_on_failure() {
  local status=$?
  trap - ERR
  set +e
  exec >&3 2>&3
  if [ $status -ne 0 ] && [ $status -ne 77 ]; then
    sudo find "$work" -name '*.out' -exec tail -v -n 12 {} +
    tail -v -n 40 "$output"
  fi
  exit $status
}

exec 3>&1
trap print_logs_on_failure EXIT
trap 'exit 130' INT TERM
trap 'echo "exit status $?: $BASH_COMMAND" >&3' ERR
mkdir -p "$work"/{bin,home,steps}
"$OXKEEPER_BIN" install-links "$work/bin" >/dev/null
ln -sf "$OXKEEPER_BIN" "$work/bin/oxkeeper"
ln -s "$repo/tests/manual/systemctl" "$work/bin"
cd "$work/home"
on 1
