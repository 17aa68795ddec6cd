# Stand-ins that check the arguments of builds, test suites and benchmarks, and do not run them.
# All other commands are real, including .ci/test, .ci/fuzz, the oracle and `synod serve`.

mkdir ~/bin
ln -s "$PWD/broker/tests/interop/stand_ins/cargo.py" ~/bin/cargo
PATH=~/bin:~/toolchain:$PATH
mkdir -p target/oracle
ln -s ~/oracle/{jars,resolved} target/oracle/
for profile in dev release dist sweep; do
    cargo build --profile $profile
done

# These two report an invalid argument before they reach --help.
target/dist/synod-ceiling() {
    command "$FUNCNAME" "$@" --help
}

target/dist/synod() {
    [[ $1 != bench ]] || set -- "$@" --help
    command "$FUNCNAME" "$@"
}

# A Python program has checked its arguments when it first creates a directory or a process.
check_arguments() {
    python3 -B - "$@" <<'PYTHON'
import os, runpy, sys
del sys.argv[0]
sys.path[0] = os.path.dirname(sys.argv[0])
sys.addaudithook(lambda event, _: event in ("os.mkdir", "subprocess.Popen") and os._exit(0))
runpy.run_path(sys.argv[0], run_name="__main__")
PYTHON
}

for script in $(find benches deploy/release -type f -executable -exec grep -l '^#!.*python' {} +); do
    eval "$script() { check_arguments $script \"\$@\"; }"
done

broker/tests/kv/suites/run() {
    test -x "$1"
    for suite in "${@:2}"; do
        command grep "^suite_$suite()" "$FUNCNAME"
    done
}

# No test has printed anything, so this looks for a string in the tests that begins with the word.
grep() {
    cat
    command grep -rq --include='*.rs' "\"${1#^} " broker/tests
}
