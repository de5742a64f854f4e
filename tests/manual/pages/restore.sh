# shellcheck shell=bash disable=SC2154
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet "$@"; }
is_good() { [ "$(cli get /app/config)" = good ]; }
all_are_good() { for id in 1 2 3; do on $id; eventually is_good; done; on 1; }
# The AdminServers use the free ports that stand for 2281.
curl() { command curl --noproxy '*' "${@/localhost:8080/127.0.0.1:$(port 2281)}"; }

for id in 1 2 3; do
  on $id
  echo $id >"$root/var/lib/oxkeeper/myid"
  localize >"$root/etc/oxkeeper/zoo.cfg" <<CONFIG
tickTime=2000
initLimit=10
syncLimit=5
dataDir=/var/lib/oxkeeper
clientPort=2181
clientPortAddress=127.0.0.1
admin.serverAddress=127.0.0.1
admin.serverPort=2281
server.1=zk1:2888:3888
server.2=zk2:2888:3888
server.3=zk3:2888:3888
CONFIG
  systemctl start oxkeeper
done
for id in 1 2 3; do eventually serving $id; done

on 1
cli create /app
cli create /app/config good
section "Upload a snapshot" 1
mkdir -p "$work/backup/monday/version-2"
cp "$root"/var/lib/oxkeeper/version-2/{snapshot,log}.* "$work/backup/monday/version-2"

cli set /app/config bad
for id in 1 2 3; do on $id; section "Restore copied files" 1; done
for id in 1 2 3; do on $id; section "Restore copied files" 2; done
all_are_good

cli set /app/config bad
for id in 1 2 3; do on $id; section "Upload a snapshot" 2; done
all_are_good

back_up() { oxkeeper backup --json "$root/etc/oxkeeper/zoo.cfg" "$work/backup/zk"; }
AT=$(back_up | grep -Eo '[0-9-]+T[0-9:.]+Z')
export AT
cli deleteall /app
back_up
section "Restore a subtree"
is_good

cli set /app/config bad
for id in 1 2 3; do on $id; section "Restore an archive" 1; done
for id in 1 2 3; do on $id; section "Restore an archive" 2; done
printed '^the replaced files are in '
all_are_good

back_up
[[ $(oxkeeper restore --subtree /app/config "$work/backup/zk" -) == *'"good"'* ]]
