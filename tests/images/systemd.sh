# shellcheck shell=bash
# The Debian package under systemd, with the units' sandbox. tests/images/docker sources this.

docker run --detach --name host --cgroupns private --cap-add SYS_ADMIN --env container=docker --tmpfs /run --network none \
  --volume "$PWD/packages:/packages:ro" base sh -c 'mount -t cgroup2 none /sys/fs/cgroup && exec /sbin/init' >/dev/null
on() { docker exec host "$@"; }
property() { on systemctl show --value --property "$1" oxkeeper; }
eventually prints 'running|degraded' on systemctl is-system-running
on sh -ec 'dpkg --install /packages/*.deb; echo audit.enable=true >>/etc/oxkeeper/zoo.cfg; systemctl enable --now oxkeeper' >/dev/null 2>&1
prints Created on oxkeeper cli create /kept yes
eventually on grep -q znode=/kept /var/log/oxkeeper/zookeeper_audit.log
on test ! -e /var/lib/oxkeeper/zookeeper_audit.log
ok "the unit serves, and writes the audit log to /var/log/oxkeeper"

on systemctl start oxkeeper-backup
eventually on oxkeeper backup --verify /var/lib/oxkeeper-backup/archive
eventually prints '"yes"' on oxkeeper restore --subtree /kept /var/lib/oxkeeper-backup/archive -
eventually on grep -q ^oxkeeper_backup_safe /var/lib/oxkeeper-backup/oxkeeper-backup.prom
on systemctl stop oxkeeper-backup
ok "the backup unit archives the server"

on sh -c 'echo ZOO_CFG=/missing.cfg >/etc/default/oxkeeper-backup; systemctl start oxkeeper-backup'
eventually prints '^error: .*/missing.cfg' on journalctl --unit oxkeeper-backup --priority err --output cat
on sh -c 'echo OPTIONS=--kep >/etc/default/oxkeeper-backup; systemctl restart oxkeeper-backup'
eventually prints ^failed on systemctl is-active oxkeeper-backup
ok "the backup's errors are errors in the journal, and invalid options are not retried"

pid=$(property MainPID)
prints STARTED on zkServer.sh restart
[[ $(property MainPID) != "$pid" && $(property ActiveState) = active ]]
prints STOPPED on zkServer.sh stop
prints ^inactive property ActiveState
prints STARTED on zkServer.sh start
prints ^active property ActiveState
ok "zkServer.sh restarts, stops and starts the unit"

on systemctl kill --signal KILL oxkeeper
eventually prints '^1$' property NRestarts
eventually prints '^yes$' on oxkeeper cli get /kept
ok "a crashed server is restarted"

on systemctl disable --now oxkeeper 2>/dev/null
prints STARTED on runuser -u oxkeeper zkServer.sh restart
prints ^inactive property ActiveState
prints STOPPED on zkServer.sh stop
on sh -c 'mkdir /own && printf "dataDir=/own/data\nclientPort=2181\n" >/own/zoo.cfg'
prints STARTED on zkServer.sh --config /own start
prints STOPPED on zkServer.sh --config /own stop
on test ! -e /usr/logs
ok "without the unit, zkServer.sh runs the server itself"

on sh -ec 'cp /etc/oxkeeper/zoo.cfg /own/standalone.cfg
  printf "initLimit=10\nsyncLimit=5\nstandaloneEnabled=false\nserver.1=127.0.0.1:2888:3888\n" >>/etc/oxkeeper/zoo.cfg
  ! systemctl start oxkeeper 2>/dev/null'
on sh -c 'echo 1 >/var/lib/oxkeeper/myid'
eventually prints ^active property ActiveState
on cp /own/standalone.cfg /etc/oxkeeper/zoo.cfg
ok "the server starts once a missing myid arrives"

start_with() { on sh -c "echo $1 >>/etc/oxkeeper/zoo.cfg; ! systemctl restart oxkeeper 2>/dev/null"; }
start_with clientPortAddress=late.invalid
prints '^1$' property ExecMainStatus
eventually prints '^[1-9]' property NRestarts
start_with tickTime=soon
eventually prints '^2$' property ExecMainStatus
prints ^activating property ActiveState
errors=$(on journalctl --unit oxkeeper --priority err --output cat)
[[ $errors == *'Invalid config'* && $errors != *INFO* && $errors != *'<3>'* ]]
ok "a name that does not resolve is retried; so is an invalid configuration, which is an error in the journal"
docker rm --force host >/dev/null
