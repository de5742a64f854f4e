# shellcheck shell=bash disable=SC2154
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet "$@"; }

for id in 1 2 3; do
  on $id
  configure_member
  sudo systemctl start oxkeeper
done
for id in 1 2 3; do eventually serving $id; done

on 1
cli create /app first
section "Take a backup"
printed '^safe through 0x'

section "Archive continuously"
eventually grep -q '^safe through' "$root/journal.out"
cli create /app/config good
eventually sudo oxkeeper restore --subtree /app/config "$root/backup/zk" -
grep -q '^oxkeeper_backup_lag_seconds{' "$root/var/lib/oxkeeper-backup/oxkeeper-backup.prom"
section "Monitor and verify"
printed 'intact$'

sudo systemctl stop oxkeeper-backup
# shellcheck disable=SC2024  # the file belongs to this user
if sudo oxkeeper backup --status "$root/backup/zk" --max-lag 1ns >"$output" 2>&1; then
  fail "--max-lag accepted a stopped backup"
fi
printed 'the lag exceeds'
