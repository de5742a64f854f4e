# shellcheck shell=bash disable=SC2154
# Three hosts from nothing. Every metric that the page names exists on the leader.
for ID in 1 2 3; do
  on $ID
  section Configure
  section Start
done
for n in 1 2 3; do eventually serving $n; done
section Verify
printed '^Mode: leader'
printed '^Created /hello'
procedure Secure
anonymous() { oxkeeper cli -server "localhost:$(port 2181 1)" "$@"; }
anonymous create /application
is_refused() { if anonymous "$@"; then fail "an anonymous client may run: $*"; fi; }
is_refused events
oxkeeper cli -server "localhost:$(port 2181 1)" --auth-file admin.auth events
is_refused create /zookeeper/other
is_refused setAcl / world:anyone:cdrwa
is_refused setquota -n 1 /application
section Monitor
printed '^zk_server_state'
for n in 1 2 3; do oxkeeper 4lw localhost "$(port 2181 $n)" mntr; done >metrics
grep -o 'zk_[a-z_]*' "$page" | while read -r metric; do grep -w "$metric" metrics; done
