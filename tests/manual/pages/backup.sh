# shellcheck shell=bash disable=SC2154
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet "$@"; }
# The test has no user named oxkeeper.
install() { command install "${@/#oxkeeper/$UID}"; }

for id in 1 2 3; do
  on $id
  echo $id >"$root/var/lib/oxkeeper/myid"
  localize >"$root/etc/oxkeeper/zoo.cfg" <<EOF
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/oxkeeper
clientPort=2181
clientPortAddress=127.0.0.1
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
EOF
  systemctl start oxkeeper
done
for id in 1 2 3; do eventually serving $id; done

on 1
cli create /app first
section "Take a backup"
printed '^safe through 0x'

# The job must be the backup itself, so that signals reach it.
follow() {
  block sh "Archive continuously" | sed 's/^sudo -u oxkeeper/exec/' >"$work/follow.sh"
  rm -f "$work/follow.out"
  bash "$work/follow.sh" >"$work/follow.out" 2>&1 &
  follower=$!
  eventually grep -q '^safe through' "$work/follow.out"
}
follow
cli create /app/config good
AT=$(date -u +%FT%T.%3NZ)
cli deleteall /app
eventually oxkeeper restore --at "$AT" --subtree / "$work/backup/zk" -
section "Monitor and verify"
printed 'intact$'

section "Restore a subtree"
[ "$(cli get /app/config)" = good ]

cli set /app/config bad
kill "$follower"
wait "$follower"
if oxkeeper backup --status "$work/backup/zk" --max-lag 1ns; then fail "--max-lag accepted a stopped backup"; fi
for id in 1 2 3; do on $id; section "Restore an ensemble" 1; done
for id in 1 2 3; do on $id; section "Restore an ensemble" 2; done
for id in 1 2 3; do on $id; eventually serving; [ "$(cli get /app/config)" = good ]; done

follow
[[ $(oxkeeper restore --subtree /app/config "$work/backup/zk" -) == *'"good"'* ]]
