# shellcheck shell=bash disable=SC2154
on 1
localize >"$root/etc/oxkeeper/zoo.cfg" <<EOF
initLimit=10
syncLimit=5
dataDir=/var/lib/oxkeeper
clientPort=2181
clientPortAddress=127.0.0.1
server.1=zk1:2888:3888
standaloneEnabled=false
EOF
echo 1 >"$root/var/lib/oxkeeper/myid"
systemctl start oxkeeper
eventually serving
oxkeeper cli -server "127.0.0.1:$(port 2181)" --quiet create /saved
logged() { [[ $(oxkeeper txnlog "$root/var/lib/oxkeeper/version-2/log.100000001") == *closeSession* ]]; }
eventually logged
section "Copy the files"
section "Verify"
printed '^fine$'
section "File tools"
printed '/saved'
