# shellcheck shell=bash disable=SC2154
# A rolling restart of the ensemble of deploy.md, then leader transfers.
for ID in 1 2 3; do
  on $ID
  page=$repo/docs/guide/deploy.md section Configure
  page=$repo/docs/guide/deploy.md section Start
done
rm "$work/used"
eventually all_serving
oxkeeper cli -server "localhost:$(port 2181)" create /kept
for n in 1 2 3; do
  on $n
  firewall
  before=$(<"$root/oxkeeper.pid")
  procedure Upgrade
  [ "$(<"$root/oxkeeper.pid")" != "$before" ] || fail "zk$n was not restarted"
  eventually all_serving
  oxkeeper cli -server "localhost:$(port 2181)" stat /kept
done
leads() { [[ $(oxkeeper 4lw 127.0.0.1 "$(port 2181 "$1")" srvr) == *'Mode: leader'* ]]; }
grep 'leader transfer: handed over' "$work"/zk?/journal.out
section 'Move the leader' 1
eventually leads 2
for n in 1 2 3; do oxkeeper cli -server "localhost:$(port 2181 $n)" sync /; done
# The AdminServer's port is chosen by the system.
admin_port=$(sed -nE 's/.*Started AdminServer.*:([0-9]+).*/\1/p' "$work/zk1/journal.out" | tail -n 1)
curl() { command curl --noproxy '*' "${@/localhost:8080/127.0.0.1:$admin_port}"; }
section 'Move the leader' 2
printed '"leader_id" : 3'
eventually leads 3

# tests/packages/chart-cluster tests the effect of these commands.
stand_in kubectl <<<true
stand_in helm <<<true
page=$repo/docs/guide/kubernetes.md procedure "Grow the volumes"
