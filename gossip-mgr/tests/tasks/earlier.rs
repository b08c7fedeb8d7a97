//! The results of an earlier start are used only on the user's word.

use super::Study;

#[test]
fn a_second_start_is_refused_with_a_working_command_for_each_choice_and_changes_nothing() {
    Study::check(
        r#"
        mkdir study; cd study; state() { find . -printf '%p %s %C@\n'; }
        study() { run --each a 'b c' -- sh -c 'echo "$1$T"; test "$1" = a -o -e ../good' sh {}; }
        choice() { grep -e "^ *gossip-mgr tasks run $1 " ../log | tail -1; }
        T=1 ends 1 study; touch ../good; state >../before
        export T=2; ends 2 study; state | cmp - ../before; grep -q 'for 1 of 2 tasks' ../log
        eval "$(choice --continue)"; same "$(output)" 'a1 b c2'
        export T=3; ends 2 study; eval "$(choice --from-the-beginning)"; same "$(output)" 'a3 b c3'
        "#,
    );
}

#[test]
fn the_variables_stand_for_the_options_and_an_option_wins() {
    Study::check(
        r#"
        study() { run "$@" --each a -- sh -c 'echo {} >>calls'; }
        study; called a; GOSSIP_CONTINUE=1 study; called ''; GOSSIP_FROM_THE_BEGINNING=1 study; called a
        GOSSIP_CONTINUE=1 study --from-the-beginning; called a; GOSSIP_CONTINUE=0 ends 2 study
        GOSSIP_CONTINUE=no ends 2 study; said 'it must be 0 or 1'
        GOSSIP_CONTINUE=1 GOSSIP_FROM_THE_BEGINNING=1 ends 2 study; said contradicts
        study --dry-run; said '0 of 1 tasks would run with --continue'; called ''
        "#,
    );
}

#[test]
fn no_result_from_before_a_new_beginning_ever_counts_again() {
    Study::check(
        r#"
        study() { run "$@" -- sh -c 'echo {}$T; test {} != "$BROKEN"'; }
        T=1 study --each a b c; T=2 BROKEN=b ends 1 study --from-the-beginning --each a b
        ends 1 output >list; same "$(cat list)" a2
        T=3 study --continue --each a b c; same "$(output)" 'a2 b3 c3'
        "#,
    );
}

#[test]
fn a_restart_file_of_an_earlier_start_needs_the_word_too() {
    Study::check(
        r#"
        task a 'mkdir -p d; echo $T >>d/restart; cat d/restart; test $T != 1' '' d >g
        T=1 ends 1 run --graph g; T=2 ends 2 run --graph g; said "d has the files of an earlier start's"
        T=2 run --from-the-beginning --graph g; same "$(output)" 2
        "#,
    );
}

#[test]
fn a_requeued_job_is_the_same_start_and_no_other_job_is() {
    Study::check(
        r#"
        study() { run "$@" --each a b -- sh -c 'echo {} >>calls; test {} = a'; }
        export SLURM_JOB_ID=7; ends 1 study --from-the-beginning; called 'a b'; ends 2 study
        SLURM_RESTART_COUNT=1 ends 1 study; called b; SLURM_RESTART_COUNT=1 ends 2 study
        SLURM_RESTART_COUNT=2 ends 1 study --from-the-beginning; called b
        SLURM_JOB_ID=8 SLURM_RESTART_COUNT=3 ends 2 study
        # The job is a loop over cases, so the results may be those of another case.
        SLURM_RESTART_COUNT=2 ends 1 study --from-the-beginning; called 'a b'
        SLURM_RESTART_COUNT=3 ends 1 study --from-the-beginning; called 'a b'
        "#,
    );
}

#[test]
fn a_new_coordinator_does_not_begin_anew_a_second_time() {
    Study::check(
        r#"
        gossip-mgr tasks run --from-the-beginning -j 1 --each a b -- \
            sh -c 'echo {} >>calls; [ {} = a ] || until [ -e go ]; do sleep 0.05; done' &
        await grep -qs '"exit":0' tasks.jsonl; await grep -q b calls; kill -KILL $(pgrep -P $!)
        await grep -q 'done already' log; touch go; wait $!; same "$(grep -c a calls)" 1
        "#,
    );
}
