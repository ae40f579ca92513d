# shellcheck shell=bash
# Sourced by `run` and `long`: timed phases, and lanes that run phases concurrently.
# The calling script's arguments choose phases by name. It lists the phases that those depend on in `prerequisites`.
exec </dev/null
began=$SECONDS
chosen=("$@")
prerequisites=()
declare -A lane_pids=()
current_lane=main
results=$(mktemp -d)
touch "$results/passed" "$results/failed" "$results/times" "$results/left-out"

clean_up() {
    local pid
    for pid in "${lane_pids[@]}"; do
        kill -- "-$pid" 2>/dev/null
    done
    rm -rf "$results"
}
trap clean_up EXIT

is_wanted() {
    local name
    ((${#chosen[@]})) || return 0
    for name in "${prerequisites[@]}" "${chosen[@]}"; do
        [[ $name == "$1" ]] && return 0
    done
    return 1
}

# Runs a command in a subshell, and writes the CPU seconds of the processes that were waited for to a file.
# Usage: count_cpu FILE COMMAND…
count_cpu() (
    code=0
    "${@:2}" || code=$?
    read -ra stat <"/proc/$BASHPID/stat"
    echo $(((stat[15] + stat[16]) / $(getconf CLK_TCK))) >"$1"
    exit "$code"
)

# Usage: phase NAME COMMAND…
phase() {
    local name=$1 start=$SECONDS code=0 cpu=$results/$current_lane.cpu result=passed
    shift
    is_wanted "$name" || return 0
    echo "=== $name"
    echo - >"$cpu"
    count_cpu "$cpu" "$@" || code=$?
    local seconds=$((SECONDS - start))
    if ((code == 0)); then
        echo "=== $name passed in $seconds s" | tee -a "$results/passed"
    else
        result=FAILED
        echo "=== $name FAILED with $code in $seconds s" | tee -a "$results/failed"
    fi
    table_row $((start - began)) "$seconds" "$(<"$cpu")" "$result" "$current_lane" "$name" >>"$results/times"
}

# Records checks that this run omits, which `verdict` lists.
# Usage: leave_out PHASE DESCRIPTION
leave_out() {
    if is_wanted "$1"; then echo "left out of $1: $2" >>"$results/left-out"; fi
}

table_row() { printf '%6s %7s %6s  %-6s  %-12s  %s\n' "$@"; }

# Runs the phases of a function in the background, in a process group of its own. `wait_for_lane` prints their output.
# Usage: start_lane FUNCTION [idle]
# An idle lane gets only the CPU time that all other processes leave, so its phases must not have timeouts.
start_lane() {
    set -m
    (
        current_lane=$1
        [[ ${2:-} != idle ]] || chrt --idle --pid 0 "$BASHPID" || exit
        "$1" && touch "$results/$1.finished"
    ) >"$results/$1.output" 2>&1 &
    lane_pids[$1]=$!
    set +m
}

# A lane that ends early fails, because its remaining phases did not run.
wait_for_lane() {
    local code=0
    wait "${lane_pids[$1]}" || code=$?
    cat "$results/$1.output"
    if [[ ! -e $results/$1.finished ]]; then
        kill -- "-${lane_pids[$1]}" 2>/dev/null
        echo "=== lane $1 FAILED: it ended early with $code" | tee -a "$results/failed"
    fi
    unset "lane_pids[$1]"
}

# Installs the Debian packages that are named, if any are.
install_packages() {
    (($#)) || return 0
    local sudo=()
    ((EUID == 0)) || sudo=(sudo)
    "${sudo[@]}" apt-get update -qq
    "${sudo[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends "$@"
}

# Waits for all lanes, prints the times and the failures, and fails if there are any.
verdict() {
    local name
    for name in "${!lane_pids[@]}"; do
        wait_for_lane "$name"
    done
    for name in "${chosen[@]}"; do
        grep -qF -e "=== $name passed" -e "=== $name FAILED" "$results/passed" "$results/failed" ||
            echo "=== $name FAILED: no phase of this name ran" >>"$results/failed"
    done
    table_row start seconds CPU result lane phase
    sort -sn "$results/times"
    ((${#chosen[@]} == 0)) || echo "left out: all phases that were not named"
    cat "$results/left-out" "$results/failed"
    echo "all phases took $((SECONDS - began)) s"
    echo "$(wc -l <"$results/passed") passed, $(wc -l <"$results/failed") failed"
    [[ ! -s $results/failed ]]
}

# Without this, tests of io_uring features pass on a host without it by testing only the fallback.
export TEST_REQUIRE_IO_URING=1
