# shellcheck shell=bash disable=SC2154
# Moves a plaintext ensemble of three to TLS, then rotates and revokes a certificate.
command -v openssl >/dev/null || skip "openssl is not installed"

configure() { block properties "$@" | append_config; }
open_tls_port() {
  configure "Encrypt client connections"
  echo secureClientPortAddress=127.0.0.1 | append_config
}
refuse_plaintext() { sudo sed -i '/^portUnification/d' "$root/etc/oxkeeper/zoo.cfg"; }

# roll COMMAND...: runs the command on each host in turn and restarts its server.
roll() {
  local n
  for n in 3 2 1; do
    on $n
    "$@"
    sudo systemctl restart oxkeeper
    eventually all_serving
  done
}

presents() {
  local served
  served=$(openssl s_client -connect "localhost:$(port 2281)" -cert app.pem </dev/null)
  [ "$(openssl x509 <<<"$served")" = "$(openssl x509 -in "$1")" ]
}

section "Create certificates" 1
for id in 3 2 1; do
  on $id
  configure_member preAllocSize=64
  section "Create certificates" 2
  sudo systemctl start oxkeeper
done
eventually all_serving

roll open_tls_port
section "Encrypt client connections"
printed '^x509: CN=app$'
printed '^Mode: '

section "Use certificates in ACLs"
printed "^'x509,'CN=app$"
for node in /secret /mine; do
  denied=$(oxkeeper cli -server "localhost:$(port 2281)" --tls-ca server-ca.pem --tls-cert zk2.pem get $node 2>&1 || true)
  [[ $denied == *"Insufficient permission"* ]] || fail "another identity was not denied $node: $denied"
done

roll configure "Encrypt quorum connections" 1
roll configure "Encrypt quorum connections" 2
roll refuse_plaintext
zk set /secret changed

is_unchanged() { sudo cmp "$root/etc/oxkeeper/$1" "before-$1"; }
sudo cp "$root/etc/oxkeeper/server.pem" before-server.pem
procedure "Rotate certificates" 1 is_unchanged server.pem
eventually presents zk1.pem
[ "$(zk --quiet get /secret)" = changed ] || fail "the owner cannot read /secret after the rotation"

check_revocation() {
  section "Revoke certificates" 1
  configure "Revoke certificates"
}
is_revoked() { ! oxkeeper 4lw localhost "$(port 2281)" srvr --tls-ca server-ca.pem --tls-cert "$1"; }
roll check_revocation
CLIENT_JVMFLAGS=-Dzookeeper.ssl.crl.location=crls.pem zk set /secret checked
sudo cp "$root/etc/oxkeeper/crls.pem" before-crls.pem
undo_revocation() {
  is_unchanged crls.pem
  : >client-ca.index
}
procedure "Revoke certificates" 2 undo_revocation
eventually is_revoked app.pem
! is_revoked zk2.pem || fail "a certificate that is not revoked was rejected"
sed '/^clientPort/d' "$root/etc/oxkeeper/zoo.cfg" >tls-only.cfg
sudo oxkeeper healthcheck --ready --config tls-only.cfg
