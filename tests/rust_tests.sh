# shellcheck shell=bash
# Divides the Rust tests by name among the parts `slow`, `integration` and `unit`, which runs the rest.

# An incomplete listing must fail the part, or no part would run the missing tests.
set -o pipefail

# Each of these computes for 15 seconds or more in a debug build.
slow_tests() {
  cat <<'NAMES'
a_million_watches_of_any_shape_take_less_than_a_hundred_megabytes
mutants_are_found
new_membership_serves_without_its_oldest_members
nothing_committed_is_lost_under_random_faults
reconfiguration::nothing_committed_is_lost_while_members_change_amid_faults
shell_terminal::nothing_waits_for_a_large_directory
zookeeper_peers_participate_and_faulty_peers_are_disconnected
NAMES
}

# Selecting packages instead of the workspace would change the features and compile everything again.
list_tests() {  # CARGO_OPTION...
  cargo test --quiet --workspace "$@" -- --list | sed -n 's/: test$//p'
}

integration_tests() {
  list_tests --test integration --test process | grep -vxFf <(slow_tests)
}

# Runs the tests named on standard input. It searches every binary, because `unit` skips a name in all of them.
run_named_tests() {
  local names
  mapfile -t names
  [ ${#names[@]} -gt 0 ] && cargo test --workspace --tests --no-fail-fast -- --exact "${names[@]}"
}
