# shellcheck shell=bash disable=SC2154
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet "$@"; }
is_good() { [ "$(cli get /app/config)" = good ]; }
all_are_good() { for id in 1 2 3; do on $id; eventually is_good; done; on 1; }
# The AdminServers use the free ports that stand for 2281.
curl() { command curl --noproxy '*' "${@/localhost:8080/127.0.0.1:$(port 2281)}"; }

for id in 1 2 3; do
  on $id
  configure_member preAllocSize=64 admin.serverAddress=127.0.0.1 admin.serverPort=2281
  [ $id -ne 3 ] || localize <<<dataLogDir=/var/lib/oxkeeper/logs | append_config
  sudo systemctl start oxkeeper
done
for id in 1 2 3; do eventually serving $id; done

on 1
cli create /app
cli create /app/config good
section "Upload a snapshot" 1
page=$repo/docs/guide/file-tools.md block sh "Copy the files" | bash
for id in 2 3; do sudo cp -a "$root/backup" "$work/zk$id"; done

# The checksums of the host's logs, including those that were moved aside.
log_checksums() { sudo find "$root/var/lib/oxkeeper" -name 'log.*' -exec cksum {} + | cut -d ' ' -f 1 | sort -u; }
has_lost_no_log() { [ -z "$(log_checksums | comm -13 - "$work/logs-before")" ] || fail "zk$host has lost a log"; }

cli set /app/config bad
for id in 1 2 3; do on $id; section "Restore copied files" 1; done
for id in 1 2 3; do
  on $id
  log_checksums >"$work/logs-before"
  procedure "Restore copied files" 2 has_lost_no_log
  has_lost_no_log
done
all_are_good

cli set /app/config bad
for id in 1 2 3; do on $id; section "Upload a snapshot" 2; done
all_are_good

sudo install -d -o oxkeeper -m 700 "$root/backup/zk"
back_up() { sudo -u oxkeeper oxkeeper backup --json "$root/etc/oxkeeper/zoo.cfg" "$root/backup/zk"; }
AT=$(back_up | grep -Eo '[0-9-]+T[0-9:.]+Z')
export AT
cli deleteall /app
back_up
procedure "Restore a subtree" 1
! is_good || fail "the preview changed the data"
section "Restore a subtree" 2
is_good

cli set /app/config bad
stand_in scp <<'END'
cp "$1" "$work/${2%:}/tmp"
END
procedure "Restore an archive" 1
for id in 2 3; do
  on $id
  cd "$root/tmp" || exit
  procedure "Restore an archive" 2 sudo rm -rf "$root/backup/zk"
done
for id in 1 2 3; do on $id; section "Restore an archive" 3; done
# A second restore of the same server would need a higher epoch.
undo_restore() {
  has_lost_no_log
  sudo rm -r "$root/var/lib/oxkeeper"
  sudo cp -a "$root/var/backups/oxkeeper" "$root/var/lib"
}
for id in 1 2 3; do
  on $id
  log_checksums >"$work/logs-before"
  sudo cp -a "$root/var/lib/oxkeeper" "$root/var/backups"
  procedure "Restore an archive" 4 undo_restore
done
printed '^the replaced files are in '
all_are_good

back_up
[[ $(sudo oxkeeper restore --subtree /app/config "$root/backup/zk" -) == *'"good"'* ]]
