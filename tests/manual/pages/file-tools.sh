# shellcheck shell=bash disable=SC2154
on 1
write_config <<EOF
initLimit=10
syncLimit=5
dataDir=/var/lib/oxkeeper
clientPort=2181
clientPortAddress=127.0.0.1
server.1=zk1:2888:3888
standaloneEnabled=false
EOF
write_myid
sudo systemctl start oxkeeper
eventually serving
oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet create /saved
logged() { [[ $(sudo oxkeeper txnlog "$root/var/lib/oxkeeper/version-2/log.100000001") == *closeSession* ]]; }
eventually logged
procedure "Copy the files" 1 sudo rm -rf "$root/backup/monday"
! bash "$work/block.sh" || fail "a second copy overwrote the first"
section "Verify"
printed '^fine$'
section "File tools"
printed '/saved'
