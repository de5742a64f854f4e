# shellcheck shell=bash disable=SC2154
# Secures one server with passwords, then moves it to Kerberos and rotates its keytab.
kdc=$repo/tests/server/sasl/kdc
"$kdc" available || skip "krb5-kdc and krb5-admin-server are not installed"

etc=$root/etc/oxkeeper
stand_in kadmin <<<"exec $kdc admin $work/kdc \"\$@\""
write_jaas() { block jaas "$1" | sudo install -o oxkeeper -m 600 /dev/stdin "$etc/jaas.conf"; }
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" "$@"; }
configure() { block properties "$1" | append_config; }

printf 'dataDir=%s\nclientPortAddress=127.0.0.1\nclientPort=%s\n' "$root/var/lib/oxkeeper" "$(port 2181)" | write_file "$etc/zoo.cfg"
write_jaas "Set up passwords"
configure "Set up passwords"
section "Set up passwords"
section "Protect znodes"
printed '^sasl: app$'
cli ls /
! cli get /app || fail "an anonymous client read /app"
cli --login admin:admin-secret get /app

configure "Require a login"
sudo systemctl restart oxkeeper
! cli ls / || fail "an anonymous client was served"
cli --login app get /app

"$kdc" start "$work/kdc" app=app/node1
cp "$work/kdc/app.keytab" .
export KRB5_CONFIG=$work/kdc/krb5.conf KRB5CCNAME=FILE:$work/kdc/ccache
# Stands in for the DNS entry of zk1.
export CLIENT_JVMFLAGS=-Dzookeeper.server.principal=zookeeper/zk1.example.com
write_jaas "Set up Kerberos"
reset_keys() {
  sudo kadmin delprinc -force zookeeper/zk1.example.com || true
  sudo rm -f "$etc/zookeeper.keytab"
}
procedure "Set up Kerberos" 1 reset_keys
section "Set up Kerberos" 2
printed '^sasl: app/node1@EXAMPLE.COM$'
! cli --login kerberos get /app || fail "the full principal matched sasl:app"

configure "Map principals to ACL names"
sudo systemctl restart oxkeeper
section "Rotate a keytab"
cli --login kerberos get /app
kinit -kt app.keytab app/node1
cli --login kerberos get /app

"$kdc" stop "$work/kdc"
sudo systemctl restart oxkeeper
cli --login kerberos get /app
