//! Tables and commands are read as their user means them, or are refused.

use super::Study;

#[test]
fn a_parameter_in_braces_belongs_to_the_shell() {
    Study::check(
        r#"
        run --each water urea -- sh -c 'echo "${1}" ${{1}} ${2:-K} >"${1}.out"' sh {}
        same "$(cat water.out urea.out)" 'water water K urea urea K'
        ends 2 run --results awk --each 2 -- sh -c "echo a b | awk '{{ print \${1} }}'"; said '`$` before a column'
        run --results awk --each 2 -- sh -c "echo a b | awk '{{ print \$({1}) }}'"
        same "$(output awk)" b
        "#,
    );
}

#[test]
fn no_value_in_a_script_runs_as_a_command() {
    Study::check(
        r#"
        run --each 'a;touch made' "it's" 'C(=O)O' 2 -- sh -c 'echo {}>&1'
        same "$(output)" "a;touch made it's C(=O)O 2"
        refused() { ends 2 run --each 1 '";touch made;"' -- "$@"; said 'task 2: the value'; }
        refused sh -c 'eval echo {}'; refused sh -c 'echo echo {} | sh'; refused ssh n1 echo {}
        refused bash -c 'echo $(({} + 1))'; refused python3 -c 'print("{}")'; refused tcsh -c 'echo {}'
        test ! -e made
        "#,
    );
}

#[test]
fn an_ambiguous_table_is_refused_with_its_line() {
    Study::check(
        r#"
        refused() { printf "$1" >table; ends 2 run --from table "${@:3}"; said "$2"; }
        refused 'name,t\r\n\r\nwater,300\r\n1,2-dichloroethane,310\r\n' 'line 4 has 3 cells' -- echo {name} {t}
        refused 'water,300\n1,2-dichloroethane,310\n' 'line 2 has 3 cells' --header no -- echo {1}
        refused 'name,t\n"a,1\nb,2\n"c",3\nd,4\n' 'line 2: a quotation mark' -- echo {name} {t}
        refused 't,p\n1,2\n3,4,5\n' 'line 3 has 3 cells' -- echo {t} {p}
        refused 'name,t\na,1\nname,t\nb,2\n' 'line 3 has the names' -- echo {name}
        refused 'name\na\nb,1\nc,2\nd,3\n' 'in line 1 or in line 3' --header yes -- echo {1}
        for table in 'benzene.xyz\n1abc.xyz\n2xyz.xyz' 'water,auto\nethanol,300' 'sample,2theta\na,10'; do
            refused "$table" '--header no' -- echo {1}
        done
        refused 'name\nM\xfcller\n' 'line 2 is no text in UTF-8' -- echo {name}
        test ! -e tasks.jsonl
        "#,
    );
}

#[test]
fn a_run_says_how_it_has_read_its_table() {
    Study::check(
        r#"
        printf 'inf\n10\n100\n' | run --mixed-columns --from - -- echo {}; same "$(output)" 'inf 10 100'
        said '3 tasks from standard input; no line has names, and line 1 is the first task: inf'
        run --results other --from <(printf 'Title\n\nT,p\n1,2\n') -- echo {2}; said 'line 3 has the names: T, p'
        "#,
    );
}

#[test]
fn a_script_from_windows_gets_its_reason() {
    Study::check(
        r#"
        printf '#!/bin/sh\r\n' >script; chmod +x script; ends 1 run --each=-O2 -- ./script {}; said CRLF
        "#,
    );
}

#[test]
fn no_value_runs_as_code_of_an_interpreter_or_behind_a_long_option() {
    Study::check(
        r#"
        refused() { ends 2 run --dry-run --each 1 '";touch made;"' -- "$@"; said 'task 2: the value'; }
        refused python3 -W ignore -c 'print("{}")'; refused perl -Mlocale -e 1 -e 'print "{}"'
        refused node --eval '"{}"'; refused flock lock --command 'echo {}'; refused sbatch --wrap='echo {}'
        refused env -S 'sh -c' 'echo {}'; refused bash -c '. <(echo a={})'
        refused sh -c "echo|awk '{{ print \"{}\" }}'"; refused sh -c 'a="$(/bin/python3 -c "f({})")"'
        refused sh -c $'python3 - <<END >out\nprint("{}")\nEND'
        for script in 'python3 -c "f()" {}' 'awk 1 {}' $'python3 x.py <<E\n{}\nE' $'perl <<E\n1\nE\necho {}'; do
            run --dry-run --each "it's" -- sh -c "$script"
        done
        run --each 'a (b)' -- sh -c "awk 'BEGIN {{ print \"{}\" }}'"; same "$(output)" 'a (b)'
        "#,
    );
}

#[test]
fn a_value_stays_text_in_every_spelling_of_an_interpreters_code() {
    Study::check(
        r#"
        refused() { ends 2 run --dry-run --each "$1" -- "${@:2}"; said 'would be read as code'; }
        for value in '5"; open F, ">made"; "' Pt@graphene; do
            refused "$value" perl -e'print "{}"'; refused "$value" perl -I lib -lane'print "{}"'
            refused "$value" perl -I lib -e 'print "{}"'; refused "$value" sh -c "perl -e'print \"{}\"'"
        done
        refused '");f("' python3 -c'print("{}")'; refused '");f("' node --eval='f("{}")'; refused '";f;"' gawk -e '"{}"'
        refused '";f;"' gnuplot plot.gp -e 't="{}"'; refused 5%d awk 'BEGIN {{ printf "{}" }}'; refused 'a\tb' awk -v x={} 1
        refused a/b sed s/T/{}/ in; refused 'R&D' sed -e 's|T|{}|' in; refused a/b sh -c 'sed "s/T/{}/" in >out'
        echo 'print "@ARGV"' >script.pl; echo T >in
        arrives() { rm -f tasks.jsonl; run --each "$1" -- "${@:3}"; same "$(output)" "$2"; }
        arrives 'Pt@"x"' '-n=Pt@"x"' perl -w script.pl -n={}; arrives 'Pt@C' Pt@C python3 -c 'print("{}")'
        arrives 'a b' 'a b' perl -e'print "{}"'; arrives 'a/b c' 'a/b c' sed 's|T|{}|' in
        "#,
    );
}

#[test]
fn a_table_that_can_be_read_in_two_ways_is_refused_until_the_user_chooses() {
    Study::check(
        r#"
        asks() {
            printf "$1" >table; rm -f tasks.jsonl; ends 2 run --from table "${@:5}"; said "$2"; test ! -e tasks.jsonl
            run --from table $3 "${@:5}"; same "$(output)" "$4"
        }
        asks 'a,light\nb,2\nc,3\n' '--header no' '--header no' 'a b c' -- echo {1}
        asks 'molecule,T\nwater,300\n' '--header yes' '--header yes' 'water 300' -- echo {1} {2}
        asks '1abc.xyz\nbenzene.xyz\n' '--header no' '--header no' '1abc.xyz benzene.xyz' -- echo {}
        asks 'T,flag\n300,fast\n310\n' 'line 3: the row ends' --all-rows '300:fast 310:' -- echo {T}:{flag}
        asks 'a,1\nb,2,fast\n' 'line 2 has more cells' --all-rows 'a: b:fast' -- echo {1}:{3}
        asks 'name,t\na,1\nb,5\nc,2\nSomme,8\nd,2\n' 'line 5 (Somme, 8)' --all-rows 'a b c Somme d' --header yes -- echo {1}
        asks 'a,1\nb,5\n合計,6\n' 'line 3 (合計, 6)' --all-rows 'a b 合計' -- echo {1}
        asks 'a,1\nb,2\n,3\n' 'line 3 (, 3)' --all-rows '1 2 3' -- echo {2}
        asks 'a,1\nb,2\nc,4\nMoyenne,2.333333333\n' 'line 4' --all-rows 'a b c Moyenne' -- echo {1}
        asks 'f;e\na;1\nb;#N/A\nc;3\n' 'in column 2 is no plain' --mixed-columns '1 #N/A 3' -- echo {e}
        asks 'f;e\na;1\nb;1,250.25\n' 'is no plain number' --mixed-columns '1 1,250.25' -- echo {e}
        asks 'e;f\n80,5;2\n' '--decimal-comma convert' '--decimal-comma convert' '80.5 2' -- echo {e} {f}
        printf 'My study\nname,kind\na,b\n' >table; ends 2 run --from table --header yes -- echo {2}; said 'remove the title'
        "#,
    );
}

#[test]
fn control_characters_of_a_value_do_not_reach_the_terminal() {
    Study::check(
        r#"
        value=$'a\e[2J\rb'
        { ends 1 run --each "$value" -- false {}; show; run --dry-run --each "$value" -- false {}; } >seen 2>&1
        ends 2 run --from <(printf 'a\e[2J\nb\n') -- echo {} 2>>seen
        same "$(grep -cF 'a\u{1b}[2J' seen)" 4; ends 1 grep $'[\e\r]' seen
        "#,
    );
}

#[test]
fn a_column_that_is_written_as_a_variable_of_the_shell_is_refused() {
    Study::check(
        r#"
        printf 'name,kelvin\na,300\n' >table
        ends 2 run --from table -- sh -c 'echo {name} >T${kelvin}.out'; said 'Write {kelvin} for the column'
        run --from table --dry-run -- sed 's/${{kelvin}}/{kelvin}/' template
        run --from table -- sh -c 'kelvin={kelvin}; echo ${kelvin}K'; same "$(output)" 300K
        "#,
    );
}

#[test]
fn edited_sorted_and_joined_tables_gain_or_lose_no_task_without_a_message() {
    Study::check(
        r#"
        study() { run --dry-run --from table "$@" -- echo {name}; }
        refused() { printf "$1" >table; ends 2 study; said "$2"; }
        asks() { refused "$1" "$2"; study --header yes; }
        asks 'name,t\n,K\na,1\n' 'line 2 (, K) looks like units'; asks 'NAME,T\na,1\nb,3\nTotal,4\n' 'line 4 (Total, 4)'
        refused 'name,t,note\n1,2-dichloroethane,310,\nwater,300,\n' 'line 2 has 4 cells'
        refused 'name,t\na,1\n\xef\xbb\xbfname,t\nb,2\n' 'line 3 has the names'
        asks 'name\na\nname\nb\n' 'line 3 (name)'; asks 'name,t\n#a,1\nb,2\n' 'line 2 (#a, 1)'
        asks 'name,t\na,1\nb;2\n' 'line 3 (b;2)'; asks 'name,t\na,1\nfrom the lab\n' 'line 3 (from the lab)'
        asks 'argon,1\nname,t\nwater,2\n' 'line 1 (argon, 1) looks like a task'
        for table in 'name,t\na,1,\nb,2\n' 'name,t\n#1,1\n#2,2\n' 'Version,2\n\nname,t\na,1\nb\n'; do
            printf "$table" >table; same "$(study | wc -l)" 2
        done
        "#,
    );
}
