//! The options by which a user chooses another meaning of a command.

use super::Study;

#[test]
fn a_value_is_one_word_with_a_warning_and_several_with_the_option() {
    Study::check(
        r#"
        words() { rm -f tasks.jsonl; run "${@:2}" --each="$1" -- sh -c 'printf "[%s]" {}'; output; }
        same "$(words '-O2 -g')" '[-O2 -g]'; said 'With --shell-words'
        touch a.xyz b.xyz; export T=300
        same "$(words '-O2 -g "a b" *.xyz $T' --shell-words)" '[-O2][-g][a b][a.xyz][b.xyz][300]'
        for value in 'a; touch made' '$(touch made)' '`touch made`' "it's" $'a\ntouch made' 'a >made'; do
            [ "$(words "$value" --shell-words)" = "[$value]" ]
        done
        rm tasks.jsonl; run --shell-words --each '1 touch made' -- sh -c 'x={}; echo "$x"'
        ends 2 run --results other --each '1 touch made' -- sh -c 'eval x={}'
        test ! -e made
        "#,
    );
}

#[test]
fn a_value_that_is_the_whole_script_runs() {
    Study::check(
        r#"
        echo 'echo a b | tr a c' | run -- sh -c {}; same "$(output)" 'c b'
        run --results awk --each 'BEGIN { print 1 + 2 }' -- awk {}; same "$(output awk)" 3
        run --dry-run --results ssh --each 'a | b' -- ssh -p 22 n1 {}
        ends 2 run --dry-run --results ssh --each 'a | b' -- ssh -t n1 echo {}
        "#,
    );
}

#[test]
fn data_arrives_in_code_and_words_arrive_behind_eval() {
    Study::check(
        r#"
        run --each '[1, 2]' "{'a': (1.5, None)}" -- python3 -c 'print({})'; same "$(output)" "[1, 2] {'a': (1.5, None)}"
        ends 2 run --results other --each 'open("made", "w")' -- python3 -c 'print({})'
        ends 2 run --results other --each='-O2 -g' -- sh -c 'eval printf %s, {}'; said 'Say `--shell-words`'
        run --results other --shell-words --each='-O2 -g' -- sh -c 'eval printf %s, {}'
        same "$(output other)" -O2,-g,
        "#,
    );
}

#[test]
fn a_line_keeps_its_blanks_with_a_warning_and_loses_them_with_the_option() {
    Study::check(
        r#"
        echo '  1' | run -- echo f{}.dat; said '--trim removes them'; same "$(output)" 'f  1.dat'
        echo '  1' | run --trim --results other -- echo f{}.dat; same "$(output other)" f1.dat
        "#,
    );
}

#[test]
fn a_retry_finds_its_restart_file_and_no_written_file_is_lost() {
    Study::check(
        r#"
        echo 1 >in
        task a 'mkdir -p d; if [ -e d/restart ]; then echo continued; else touch d/restart; exit 1; fi' in d >g
        run --retries 1 --graph g; said 'stay in its output directory'; same "$(output)" continued
        echo 2 >in; ends 1 run --graph g; resume --graph g; same "$(output)" continued
        task b 'echo half >>out; test -e good' '' out >g
        ends 1 run --results other --graph g; touch good; run --results other --graph g
        same "$(cat out .out.~1~)" 'half half'
        "#,
    );
}

#[test]
fn the_option_ends_a_helper_with_its_program() {
    Study::check(
        r#"
        run --no-wait --each 1 -- sh -c 'while :; do :; done & echo {}'; same "$(output)" 1
        "#,
    );
}

#[test]
fn a_removed_intermediate_file_is_made_again_with_a_warning_and_not_with_the_option() {
    Study::check(
        r#"
        { task mesh 'echo 1 >mesh' '' mesh; task heat 'tee heat <mesh' mesh heat; } >g
        run --graph g; called 'heat mesh'; rm mesh; same "$(output)" 1
        resume --no-remake --graph g; called ''; show | grep -q '2 of 2'
        run --graph g; said 'With --no-remake'; called 'heat mesh'
        rm mesh heat; run --no-remake --graph g; called 'heat mesh'
        "#,
    );
}
