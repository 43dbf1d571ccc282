# shellcheck shell=bash
# Runs the steps of .ci/run, and reports their results.
#
# Each step runs in a process of its own, since bash ignores `set -e` in a function whose caller looks at the exit code.
# The processes of one run share the folder $OUT.

export CARGO_TERM_COLOR=never
# A clone is built once. With CARGO_INCREMENTAL=1, the steps reuse the debug build of a working copy.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# All workspaces share one target directory, because their dependencies are mostly the same.
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$PWD/target}
# Tests and examples compile without optimisation. An empty RUSTC_WRAPPER turns that off.
export RUSTC_WRAPPER=${RUSTC_WRAPPER-$PWD/.ci/rustc-wrapper}
export PATH=$PATH:/usr/sbin:/sbin
for need in HOSTS CLIENTS PEERS BROWSER IMAGE; do
    variable=RUMORMILL_REQUIRE_$need
    export "$variable=${!variable:-1}"
done

DEBUG_DIR=$CARGO_TARGET_DIR/debug
RELEASE_DIR=$CARGO_TARGET_DIR/release
CACHE=${XDG_CACHE_HOME:-$HOME/.cache}/rumormill
SKIPPED=77

OUT=${RUMORMILL_CI_OUT:-}
KEEP_GOING=${RUMORMILL_CI_KEEP_GOING:-}
BACKGROUND=()

main() {
    local argument steps=()
    if [ "${1:-}" = --in-process ]; then
        STEP=$2
        "step_${STEP//-/_}"
        return
    fi
    for argument in "$@"; do
        case $argument in
            -h | --help) sed -n '2,/^set /s/^# \?//p' .ci/run && return ;;
            -l | --list) list_steps && return ;;
            -k | --keep-going) KEEP_GOING=1 ;;
            short) steps+=(short) ;;
            all)
                export RUMORMILL_WHOLE=1
                steps+=(short "${LONG_PARTS[@]}")
                ;;
            *)
                if ! declare -F "step_${argument//-/_}" >/dev/null; then
                    echo "no step is called '$argument'; .ci/run --list shows the steps" >&2
                    exit 2
                fi
                steps+=("${argument//_/-}")
                ;;
        esac
    done
    if [ "${#steps[@]}" = 0 ]; then steps=(short); fi
    if is_whole; then export STORE_SEEDS=2000; fi

    OUT=$(mktemp -d)
    mkdir "$OUT/results" "$OUT/notes" "$OUT/times"
    add_to_summary step result elapsed processor
    export RUMORMILL_CI_OUT=$OUT RUMORMILL_CI_KEEP_GOING=$KEEP_GOING RUMORMILL_CI_STARTED=$EPOCHSECONDS
    trap finish EXIT
    trap 'exit 130' INT TERM HUP

    echo "this run has: ${steps[*]}"
    run_steps tools
    for argument in "${steps[@]}"; do
        if [ "$argument" = short ]; then short_steps; else run_steps "$argument"; fi
    done
}

# The description of a step is the comment line right above its function.
list_steps() {
    awk 'FNR == 2 { print (NR == 2 ? "" : "\n") substr($0, 3) }
        /^step_[a-z_]+\(\)/ { name = substr($1, 6, length($1) - 7); gsub(/_/, "-", name); printf "  %-18s %s\n", name, substr(above, 3) }
        { above = $0 }' .ci/steps/{setup,lints,rust,processes,long,platforms}.sh
}

is_whole() { [ "${RUMORMILL_WHOLE:-0}" != 0 ]; }
has_failure() { grep -q ' FAILED ' "$OUT/summary"; }
as_minutes() { printf '%d:%02d' $(($1 / 60)) $(($1 % 60)); }
add_to_summary() { printf '%-18s %-8s %7s %10s\n' "$@" >>"$OUT/summary"; }

# Runs a step in a subshell, so that `times` counts only the processes of this step.
run_timed() ( # STEP
    code=0
    .ci/run --in-process "$1" || code=$?
    times >"$OUT/times/$1"
    exit $code
)

# Prints a step's user and system time in seconds. A process counts only if its parent has waited for it.
processor_seconds() { # STEP
    awk -F '[ms ]+' 'NR == 2 { printf "%.0f", ($1 + $3) * 60 + $2 + $4 }' "$OUT/times/$1"
}

# Runs a step unless this run has done so already, and returns whether the step did not fail.
run_step() { # STEP
    local step=$1 started=$SECONDS result=passed notes=$OUT/notes/$1
    if [ ! -e "$OUT/results/$step" ]; then
        printf '\n== %s %s\n' "$(as_minutes $((EPOCHSECONDS - RUMORMILL_CI_STARTED)))" "$step"
        touch "$notes"
        run_timed "$step" || result=FAILED
        if grep -q '^failed' "$notes"; then result=FAILED; fi
        if [ $result = passed ] && [ -s "$notes" ]; then result=skipped; fi
        echo $result >"$OUT/results/$step"
        add_to_summary "$step" $result "$(as_minutes $((SECONDS - started)))" "$(as_minutes "$(processor_seconds "$step")")"
    fi
    [ "$(<"$OUT/results/$step")" != FAILED ]
}

# Without --keep-going, a failure ends the run before the next step, also if it happened in the background.
run_steps() { # STEP...
    local step
    for step in "$@"; do
        if [ ! "$KEEP_GOING" ] && has_failure; then exit 1; fi
        run_step "$step" || true
    done
}

# Runs steps in a process group of their own, which ends with this script. Their output is printed when they are over.
run_in_background() { # NICENESS STEP...
    set -m
    (
        renice -n "$1" "$BASHPID" >/dev/null || true
        run_steps "${@:2}"
    ) >"$OUT/background-$2.log" 2>&1 </dev/null &
    BACKGROUND+=($!)
    set +m
}

wait_for_background() {
    local group has_died=
    for group in "${BACKGROUND[@]}"; do wait "$group" || has_died=1; done
    BACKGROUND=()
    print_background_logs
    # Steps that never ran have no result, and must not count as passed.
    if [ "$has_died" ] && ! has_failure; then echo "background         FAILED   (it was killed)" >>"$OUT/summary"; fi
}

print_background_logs() {
    local log
    for log in "$OUT"/background-*.log; do
        if [ -e "$log" ]; then
            cat "$log"
            rm "$log"
        fi
    done
}

finish() {
    local code=$? group took
    for group in "${BACKGROUND[@]}"; do kill -- "-$group" 2>/dev/null || true; done
    print_background_logs
    printf '\n== results\n'
    cat "$OUT/summary"
    (cd "$OUT/notes" && grep -r . | sed 's/:/: /' | sort) || true
    took=$(as_minutes $((EPOCHSECONDS - RUMORMILL_CI_STARTED)))
    if has_failure; then
        echo "failed after $took. To repeat: .ci/run $(awk '$2 == "FAILED" { print $1 }' "$OUT/summary" | paste -sd ' ')"
        echo "the files of this run are in $OUT"
        exit 1
    elif [ "$code" != 0 ]; then
        echo "interrupted after $took; the files of this run are in $OUT"
    else
        echo "nothing failed after $took; steps that were skipped: $(grep -c ' skipped ' "$OUT/summary" || true)"
        rm -rf "$OUT"
    fi
}

# ── For the steps ──

# Runs the steps whose results this step uses, unless they have run. Ends this step if one of them failed.
needs() { # STEP...
    local step
    for step in "$@"; do
        if ! run_step "$step"; then
            echo "failed: it needs the step $step" >>"$OUT/notes/$STEP"
            exit 1
        fi
    done
}

# Runs one of a step's independent checks, and notes it if it fails or is skipped. With --keep-going the step goes on.
check() { # PROGRAM ARGUMENT...
    local code=0 started=$SECONDS
    echo "-- $*"
    command "$@" || code=$?
    echo "-- exit code $code after $(as_minutes $((SECONDS - started)))"
    case $code in
        0) ;;
        "$SKIPPED") echo "skipped: $*" >>"$OUT/notes/$STEP" ;;
        *)
            echo "failed: $*" >>"$OUT/notes/$STEP"
            if [ ! "$KEEP_GOING" ]; then exit 1; fi
            ;;
    esac
}

fail() { # MESSAGE
    echo "$1" >&2
    exit 1
}

# Prints the `version` or the `folder` of a package of the workspace.
package_field() { # PACKAGE FIELD
    cargo metadata --format-version 1 --no-deps | python3 -c '
import json, os, sys
(package,) = (it for it in json.load(sys.stdin)["packages"] if it["name"] == sys.argv[1])
print({**package, "folder": os.path.dirname(package["manifest_path"])}[sys.argv[2]])' "$@"
}
