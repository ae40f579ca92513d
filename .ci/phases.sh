# Sourced by `run` and `long`: phases that say how long they took, and are counted.
exec </dev/null
began=$SECONDS
told=$(mktemp -d)
touch "$told/passed" "$told/failed" "$told/beside"
# Whatever ends this ends what runs beside it.
trap 'for lane in $(jobs -p); do kill -- "-$lane" 2>/dev/null; done; rm -rf "$told"' EXIT

# phase NAME COMMAND…
phase() {
    local name=$1 start=$SECONDS code=0
    shift
    wanted "$name" || return 0
    echo "=== $name"
    "$@" || code=$?
    if ((code == 0)); then
        echo "=== $name passed in $((SECONDS - start)) s" | tee -a "$told/passed"
    else
        echo "=== $name FAILED with $code in $((SECONDS - start)) s" | tee -a "$told/failed"
    fi
}
wanted() { true; }

# beside FUNCTION: its phases get the CPU time that others leave while they wait for brokers and disks, and no more. For what
# only computes: whatever has a time-out would miss it.
beside() {
    set -m
    { chrt --idle --pid 0 "$BASHPID"; "$1"; } >"$told/beside" 2>&1 &
    lane=$!
    set +m
}

# Waits for that, and prints what it has said. Phases that it never came to must not read as passed.
together() {
    wait "$lane" || echo "=== what ran beside FAILED: it ended with $?" >>"$told/failed"
    cat "$told/beside"
}

# Installs the Debian packages that are named, if any are.
install_packages() {
    (($#)) || return 0
    local sudo=()
    ((EUID == 0)) || sudo=(sudo)
    "${sudo[@]}" apt-get update -qq
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@"
}

verdict() {
    cat "$told/failed"
    echo "all phases took $((SECONDS - began)) s"
    echo "$(wc -l <"$told/passed") passed, $(wc -l <"$told/failed") failed"
    [[ ! -s $told/failed ]]
}

# Without this, tests of io_uring features pass on a host without it by testing only the fallback.
export TEST_REQUIRE_IO_URING=1
