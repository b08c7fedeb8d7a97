//! Command lines that release 0.2.0 ran to a right result.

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
        run --results other --each='-O2 -g' -- sh -c 'eval printf %s, {}'; said 'may split it into words'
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
fn a_doubtful_table_runs_with_a_warning() {
    Study::check(
        r#"
        runs() { printf "$1" >table; rm -f tasks.jsonl; run --from table "${@:4}"; said "$2"; same "$(output)" "$3"; }
        runs 'molecule,T\nwater,300\n' 'taken for the names' 'water 300' -- echo {1} {2}
        runs 'date\n2024-01-01\n' 'taken for the names' 2024-01-01 -- echo {}
        runs '1abc.xyz\nbenzene.xyz\n' 'taken for a task' '1abc.xyz benzene.xyz' -- echo {}
        runs 'T,flag\n300,fast\n310\n' 'line 3: the row ends' '300:fast 310:' -- echo {T}:{flag}
        runs 'a,1\nb,2,fast\n' 'line 2 has more cells' 'a: b:fast' -- echo {1}:{3}
        runs 'name,t\na,1\nb,2,too hot\n' 'line 3 has more cells' '1 2' -- echo {t}
        runs 'My study\nname,kind\na,b\n' 'taken for a title' b --header yes -- echo {2}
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
        echo 2 >in; ends 1 run --graph g; run --graph g; same "$(output)" continued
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
        run --no-remake --graph g; called ''; show | grep -q '2 of 2'
        run --graph g; said 'With --no-remake'; called 'heat mesh'
        rm mesh heat; run --no-remake --graph g; called 'heat mesh'
        "#,
    );
}
