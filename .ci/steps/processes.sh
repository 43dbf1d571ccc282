# shellcheck shell=bash
# Tests with real processes: the scripts in tests/

# The harness works, and the scenarios that are written on it pass.
step_scenarios() {
    needs_program
    check tests/check_harness.py "$KV"
    check tests/startup.py "$KV"
    check tests/loading.py "$KV"
    check tests/key_rotation.py "$KV"
    check tests/access.py "$KV"
    check tests/node_backup.py "$KV"
    check tests/vanished_hosts.py "$KV"
    check tests/suspend.py "$KV"
    check tests/backpressure.py "$KV"
    check tests/import_functions.py "$KV"
    check tests/steady_view.py "$KV"
    check tests/agent.py "$KV"
    check tests/isolation.py "$KV"
    check tests/terminals.py "$KV"
    check tests/children.py "$KV"
    if is_whole; then check tests/without_udp.py "$KV"; fi
}

# No stranger, other user, stalled log or other team harms a node or a server, and secrets, certificates and the audit log hold.
step_guards() {
    needs_program
    check tests/strangers.py "$KV"
    check tests/local_users.py "$KV"
    check tests/secret_files.py "$KV"
    check tests/stalled_log.py "$KV"
    check tests/teams.py "$KV"
    check tests/certificates.py "$KV"
    check tests/audit.py "$KV"
}

# A sick server does not harm its cell, and the alerts show it.
step_sick_servers() {
    local alerts=(servers-die disk-gets-sick)
    needs_program
    check tests/cell_health.py "$KV"
    check tests/cell_voters.py "$KV"
    if is_whole; then alerts+=(store-fills-up); fi
    check tests/cell_alerts.py "$KV" "${alerts[@]}"
}

# What the store acknowledged outlives kill -9.
step_crash() {
    needs_program
    check tests/crash.py "$KV" --times 20
}

# A cell loses nothing when its servers are killed under load.
step_cell() {
    needs_program
    check tests/cell.py "$KV" --times 20
    check tests/cell_founding.py "$KV"
    check tests/redis/agreed.py "$KV" --times 5
}

# A cell that is filled keeps its leader, and its memory is bounded.
step_large_cell() {
    needs_program
    check tests/large_cell.py "$KV" --mib 40
    check tests/cell_backup.py "$KV" one-moment interrupted two-restores fencing-tokens unfinished-files
    check tests/redis/full.py "$KV" --keys 20000
}

# Cells and nodes survive disks that are damaged, full, hang or fail a sync. Their files shrink, and they notice a deletion.
step_disks() {
    needs_program
    check tests/damage.py "$KV" --rounds 10
    check tests/full_disk.py "$KV"
    check tests/failing_disks.py "$KV"
    check tests/disk_space.py "$KV"
    check tests/data_dirs.py "$KV"
}

# What clients of a cell see under faults and power cuts is linearizable.
step_linearizable() {
    needs_program
    # `go run` would turn the exit code of a skipped test into a failure.
    go build -C tests/linear -buildvcs=false -o "$OUT/linear" .
    check "$OUT/linear" --seconds 10 "$KV"
}

# A rolling restart as in docs/how-to/upgrading.md loses nothing under load, and neither do deploys and scaling.
step_rolling() {
    needs_program
    check tests/rolling.py "$KV" --times "$(rolling_runs)"
    check tests/deploys.py "$KV" --nodes "$(deployed_nodes)" --untimed
    check tests/lifecycle.py "$KV"
    check tests/stopping.py "$KV"
}

deployed_nodes() {
    if is_whole; then echo 12; else echo 4; fi
}

rolling_runs() {
    if is_whole; then echo 50; else echo 2; fi
}

# Two datacentres work together, and apart when the line between them is cut.
step_datacenters() {
    needs_program
    check tests/datacenters.py "$KV"
}

# The walk of docs/how-to/nodes.md works between two hosts, and the experiment over OpenSSH.
step_hosts() {
    needs_program
    check tests/two_hosts.sh "$KV"
    check tests/hosts_ssh.sh "$KV"
}

# The pages work in a browser, and `kv-demo top` in a terminal.
step_browser() {
    needs_program
    check tests/page.sh "$KV"
    check tests/status.sh "$KV"
    if is_whole; then check tests/diagnosis.sh "$KV"; fi
}

# The commands of the README and of docs/ work.
step_docs() {
    needs_program
    check tests/docs.py "$KV"
    if is_whole; then check tests/intervals.py "$KV"; fi
}

# The manual builds as a book, whose links lead somewhere and whose search works.
step_book() {
    # The latest release on conda-forge. Later ones would have to be compiled on each new machine.
    local version=0.5.2 prefix
    prefix=$CACHE/mdbook-$version
    if [ ! -x "$prefix/bin/mdbook" ] && command -v micromamba >/dev/null; then
        micromamba create -y -q -p "$prefix" -c conda-forge "mdbook=$version" >/dev/null
    elif [ ! -x "$prefix/bin/mdbook" ]; then
        cargo install --locked --debug --root "$prefix" "mdbook@$version"
    fi
    PATH=$prefix/bin:$PATH check tests/book.py
}

# Clients of Redis work unchanged, and get the same replies as from a real redis-server.
step_redis_clients() {
    needs_program
    check tests/redis.sh "$KV"
    check tests/redis/tls.py "$KV"
}

# Keys come over from today's Redis and Valkey.
step_redis_import() {
    needs_program
    check tests/redis/import.py "$KV" --keys 2000 --from redis-8.8 valkey-9.1
}

# Clients of Consul's agents follow services unchanged.
step_consul_clients() {
    needs_program
    check tests/services.sh "$KV"
    check tests/services/tls_and_terminal.py "$KV"
}

# Consul's Go client, Prometheus, Patroni and redis-py work over TLS, each with a token of its own.
step_secured_clients() {
    needs_program
    check tests/services/secured.py "$KV"
}

# Hosts with several networks choose addresses and names that work.
step_addresses() {
    needs_program
    check tests/addresses.py "$KV"
    check tests/address_selectors.py "$KV"
    # The long part `addresses-long` runs all scenarios of these scripts.
    check tests/address_moves.py "$KV" retired-seed gateway-with-tunnels ping-after-leave first-joiner-dials-vpn \
        dialled-at-floating-address dialled-through-router
    check tests/default_names.py "$KV" seed-lists-its-bridge borrowed-address bridge-before-lease late-network-in-lima \
        late-seed-in-virtualbox late-seed-in-lima late-seed-behind-unknown-nat seed-behind-overlay
    check tests/own_seeds.py "$KV" own-name-on-two-networks own-name-with-ipv6 one-port-at-two-addresses \
        seed-with-nonlocal-bind
    check tests/lan_discovery.py "$KV" saved-members-behind-vpn
}

# Nodes work behind NAT, with two addresses, and with a new address.
step_nat() {
    needs_program
    # All 200 keys may be late here, but none may be lost. The long part `timings` judges their latency.
    check tests/nat.sh "$KV" 200
}

# What the store acknowledged survives a leave, restarts and a partition, and so do its deletes.
step_store() {
    needs_program
    check tests/convergence.py "$KV"
    check tests/store.py "$KV" --cut 10 --untimed
}

# Clusters and cells of the latest release roll to this commit without loss.
step_upgrade() {
    needs history released-program
    needs_program
    check tests/upgrade.py "$RELEASED_KV" "$KV" --untimed
    check tests/expiry_upgrade.py "$KV" --from "$RELEASED_KV"
    check tests/encrypted_upgrade.py "$KV" one-cell --from "$RELEASED_KV"
    if is_whole; then check tests/encrypted_upgrade.py "$KV" open-cluster --from "$RELEASED_KV"; fi
    check tests/rolling.py "$KV" --times "$(rolling_runs)" --from "$RELEASED_KV"
    check tests/rolling.py "$KV" --data-dirs --from "$RELEASED_KV"
    check tests/deploys.py "$KV" replace --nodes "$(deployed_nodes)" --untimed --from "$RELEASED_KV"
}
