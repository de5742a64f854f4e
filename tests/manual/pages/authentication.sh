# shellcheck shell=bash disable=SC2154
# Secures one server with passwords, then moves it to Kerberos and rotates its keytab.
kdc=$repo/tests/server/sasl/kdc
"$kdc" available || skip "krb5-kdc and krb5-admin-server are not installed"

etc=$root/etc/oxkeeper
kadmin() { "$kdc" admin "$work/kdc" "$@"; }
cli() { oxkeeper cli -server "127.0.0.1:$(port 2181)" "$@"; }
configure() { block properties "$1" >>"$etc/zoo.cfg"; }

printf 'dataDir=%s\nclientPortAddress=127.0.0.1\nclientPort=%s\n' "$root/var/lib/oxkeeper" "$(port 2181)" >"$etc/zoo.cfg"
block jaas "Set up passwords" >"$etc/jaas.conf"
configure "Set up passwords"
section "Set up passwords"
section "Protect znodes"
printed '^sasl: app$'
cli ls /
! cli get /app || fail "an anonymous client read /app"
cli --login admin:admin-secret get /app

configure "Require a login"
systemctl restart oxkeeper
! cli ls / || fail "an anonymous client was served"
cli --login app get /app

"$kdc" start "$work/kdc" app=app/node1
cp "$work/kdc/app.keytab" .
export KRB5_CONFIG=$work/kdc/krb5.conf KRB5CCNAME=FILE:$work/kdc/ccache
# Stands in for the DNS entry of zk1.
export CLIENT_JVMFLAGS=-Dzookeeper.server.principal=zookeeper/zk1.example.com
block jaas "Set up Kerberos" >"$etc/jaas.conf"
section "Set up Kerberos"
printed '^sasl: app/node1@EXAMPLE.COM$'
! cli --login kerberos get /app || fail "the full principal matched sasl:app"

configure "Map principals to ACL names"
systemctl restart oxkeeper
section "Rotate a keytab"
cli --login kerberos get /app
kinit -kt app.keytab app/node1
cli --login kerberos get /app

"$kdc" stop "$work/kdc"
systemctl restart oxkeeper
cli --login kerberos get /app
