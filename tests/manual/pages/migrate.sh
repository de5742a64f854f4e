# shellcheck shell=bash disable=SC2154
# Three ZooKeeper 3.9.6 servers become Oxkeeper and return. Each stage adds a node, and one session lives through all of them.
for command in java dpkg-deb; do command -v $command >/dev/null || skip "$command is not installed"; done
"$repo/tests/reference/zookeeper" 3.9.6 --classpath >/dev/null || skip "ZooKeeper 3.9.6 is not available"
cp /tmp/packages/oxkeeper-*.tar.gz .
# The page's pattern must not match a release's other files.
touch "oxkeeper-kerberos-1-linux-$(uname -m).tar.gz" oxkeeper-1-{linux-other,manual}.tar.gz

for n in 1 2 3; do
  on $n
  write_file "$root/var/lib/zookeeper/myid" <<<$n
  localize <<END | write_file "$root/etc/zookeeper/zoo.cfg"
tickTime=2000
initLimit=30
syncLimit=15
maxSessionTimeout=300000
dataDir=/var/lib/zookeeper
admin.enableServer=false
server.1=zk1:2888:3888;2181
server.2=zk2:2888:3888;2181
server.3=zk3:2888:3888;2181
END
  # Maven has ZooKeeper's jars but not its scripts. The subshell stays to reap the JVM, which init may not do in a container.
  write_file "$root/opt/zookeeper/bin/zkServer.sh" 755 <<END
#!/bin/sh
pid_file=$root/var/lib/zookeeper/zookeeper_server.pid
export SERVER_JVMFLAGS='-XX:TieredStopAtLevel=1 -XX:+UseSerialGC'
case \$3 in
  start) ("$repo/tests/reference/zookeeper" 3.9.6 "\$2/zoo.cfg" & echo \$! >\$pid_file; wait) >>$root/var/log/zookeeper/java.out 2>&1 & ;;
  stop) kill \$(cat \$pid_file) && rm \$pid_file ;;
esac
END
  sudo -u zookeeper "$root/opt/zookeeper/bin/zkServer.sh" --config "$root/etc/zookeeper" start
  procedure Install 1 sudo rm -rf "$root/opt/oxkeeper"
done

cli() { oxkeeper cli -server "localhost:$(port 2181)" "$@"; }
nodes=(/session)

# finish_stage PROGRAM: this host now runs PROGRAM, accepts a write and has every earlier one.
finish_stage() {
  local node
  eventually all_serving
  [[ $(sudo readlink "/proc/$(sudo cat "$root/var/lib/zookeeper/zookeeper_server.pid")/exe") == */$1 ]] || fail "zk$host does not run $1"
  nodes+=("/$1-$host")
  cli create "${nodes[-1]}" >/dev/null
  for node in "${nodes[@]}"; do cli stat "$node" >/dev/null; done
}

order_leader_last() {
  section "Find the leader"
  printed leader
  order=$(grep -n Mode "$output" | sort -k 2 | cut -d : -f 1)
}

eventually all_serving
mkfifo commands
oxkeeper cli -timeout 300000 -server "$(localize <<<zk1:2181,zk2:2181,zk3:2181)" <commands >session.out 2>&1 &
exec 4>commands
echo 'create -e /session' >&4
eventually cli stat /session

section "Take a backup"
printed 'safe through'

write_file "$root/opt/kafka/config/zookeeper.properties" <"$root/etc/zookeeper/zoo.cfg"
block sh "Kafka's bundled ZooKeeper" >"$work/kafka.sh"
sudo -u zookeeper env -C "$root/opt/kafka" PATH="$PATH" KAFKA_OPTS= bash -e "$work/kafka.sh" | tee "$output"
printed '^GO'

localize <<<$'ZOOCFG=/etc/zookeeper/zoo.cfg\nJAVA_OPTS=' | write_file "$root/etc/zookeeper/conf/environment"
section "Debian's ZooKeeper package"
printed '^GO'

order_leader_last
for n in $order; do
  on "$n"
  firewall
  section "Store the flags"
  section "Replace one server" 1
  printed 'limit is 1024 MiB'
  printed '^GO'
  procedure "Replace one server" 2
  section "Replace one server" 3
  finish_stage oxkeeper
done
order_leader_last
for n in $order; do
  on "$n"
  firewall
  section "Check before a rollback"
  printed '^GO'
  procedure "Roll back"
  finish_stage java
done

session_owns_its_node() { echo getEphemerals >&4 && grep -F '[/session]' session.out; }
eventually session_owns_its_node
