//! Failures that the status of a task does not show: a crash in a pipe, and a file that another task replaces.

use super::Study;

#[test]
fn a_failure_anywhere_in_a_pipe_fails_the_task() {
    Study::check(
        r#"
        echo 'echo unconverged; case $1 in crash) kill -KILL $$ ;; error) exit 3 ;; esac; echo $1' >solver
        for shell in sh bash 'nice dash -e'; do
            ends 1 run --from-the-beginning --each good crash error -- $shell -c 'sh solver {} | tail -1'
            ends 1 output >list; same "$(cat list)" good; show | grep -q 'exit status 3'
        done
        task a 'false | cat >out' '' out >g; ends 1 run --results graph --graph g
        "#,
    );
}

#[test]
fn a_script_with_a_pipe_keeps_its_meaning() {
    Study::check(
        r#"
        gives() { run --from-the-beginning --each 'a b' -- "${@:2}"; same "$(output)" "$1"; }
        gives 'name a b {1,2} x y' sh -c 'echo "$0" "$1" {{1,2}} "x\ny" | cat' name {}
        gives 'a b' sh -c 'yes {} | head -1'; gives 'a b' sh -c 'set +o pipefail; false | echo {}'
        ends 1 run --from-the-beginning --each a -- sh -ec 'false; echo {} | cat'
        ends 1 run --each a -- sh -c 'yes {} | head -1 && touch made'; said 'set +o pipefail'
        "#,
    );
}

#[test]
fn tasks_that_replace_the_same_file_do_not_run_side_by_side() {
    Study::check(
        r#"
        mkdir scratch; echo 'echo $1 >own$1; echo $1 >$FILE; until [ -e go ]; do sleep 0.05; done; cat $FILE' >solver
        study() { run "$@" --each 300 310 320 -- sh solver {}; }
        export FILE=scratch/input; ends 1 study -j 2; said 'tasks 1 and 2 both replace scratch/input'
        export FILE=input; ends 1 study -j 1 --nodes n1,n2; said 'both replace input'
        touch go; ends 1 study -j 2; show | grep -q '^0 of 3 tasks done'
        study -j 1; same "$(output)" '300 310 320'; study -j 2 --from-the-beginning --unwatched input
        "#,
    );
}

#[test]
fn tasks_may_share_a_log_and_rewrite_their_own_files() {
    Study::check(
        r#"
        echo 'until [ -e go ]; do n=$((n + 1)); echo $n >restart$1; echo $1 >>all.log; sleep 0.05; done' >solver
        run -j 3 --each 1 2 3 -- sh solver {} & await test -s restart3; touch go; wait $!
        { task a 'echo a >tmp; cp tmp a' '' a; task b 'echo b >tmp; cat a tmp' a; } >g
        run -j 2 --results graph --graph g; same "$(output graph)" 'a b'
        "#,
    );
}
