//! A task is all of its processes.

use super::Study;

#[test]
fn a_task_that_was_told_to_stop_is_not_done_and_all_its_processes_have_time_to_end() {
    Study::check(
        r#"
        echo 'trap "sleep 0.3; echo saved; exit" TERM; echo $$ >inner; while :; do sleep 0.1; done' >solver
        echo '[ -e go ] && exec echo final; trap "exit 0" TERM; echo $PPID $$ >outer; setsid sh solver & wait' >job
        for sender in user slurm; do
            rm -f go inner tasks.jsonl
            gossip-mgr tasks run --each job -- sh {} &
            await test -s inner
            if [ $sender = user ]; then kill $!; else kill $(pgrep -P $!) $(cat outer); fi
            ends 130 wait $!; same "$(output --task 1)" saved; ends 1 output
            touch go; run --each job -- sh {}; same "$(output)" final
        done
        "#,
    );
}

#[test]
fn a_run_outlasts_its_last_task_so_that_it_sees_a_signal_to_the_whole_job() {
    Study::check(
        r#"
        run --each 0.5 -- sh -c 'sleep {}; date +%s%3N'; test $(($(date +%s%3N) - $(output))) -ge 499
        "#,
    );
}

#[test]
fn filters_and_background_processes_come_to_their_end() {
    Study::check(
        r#"
        run --each 1 2 -- bash -c 'exec > >(sleep 0.3; tee $1.log); echo $1' sh {}; same "$(output)" '1 2'
        echo 'sleep 0.3; echo late >out' >late
        { task a 'setsid sh late >/dev/null 2>&1 &' '' out; task b 'cat out' out; } >g
        run --graph g --results other; same "$(output other)" late
        "#,
    );
}

#[test]
fn processes_that_do_not_end_are_ended_and_their_task_has_failed() {
    Study::check(
        r#"
        run --results hang --timeout 1s --each 999 -- sh -c 'trap "" TERM; env -i setsid sleep {}' 2>hang.log &
        ends 1 run --each 999 -- sh -c 'setsid sleep {} &'; said 'has left idle processes behind'
        ends 1 wait $!; grep -q 'within the --timeout of 1s' hang.log
        "#,
    );
}

#[test]
fn a_running_task_can_be_read_and_suspended() {
    Study::check(
        r#"
        set -m
        gossip-mgr tasks run --each 1 -- sh -c 'sleep 999 & echo $! >pid; echo step {}; wait' &
        set +m
        has_output() { [ "$(output --task 1 2>&1 | head -1)" = 'step 1' ]; }
        await has_output; show | grep -q 'task 1 is running'
        kill -TSTP -$!; await grep -q 'State:.T' /proc/$(cat pid)/status
        kill -CONT -$!; await grep -q 'State:.S' /proc/$(cat pid)/status
        kill $(cat pid); await test ! -e /proc/$!/cwd; same "$(output)" 'step 1'
        "#,
    );
}

#[test]
fn more_jobs_work_than_the_soft_limit_of_open_files_allows() {
    Study::check(
        r#"
        ulimit -Sn 64; exec 9>lock; flock 9; touch calls
        run -j 40 --each $(seq 40) -- sh -c 'echo {} >>calls; exec flock -s lock true' &
        have_begun() { [ $(wc -l <calls) = 40 ] || grep -qs trouble tasks.jsonl; }
        await have_begun; flock -u 9; wait $!
        "#,
    );
}

#[test]
fn a_retry_goes_to_another_node_which_keeps_its_own_gpus() {
    Study::check(
        r#"
        sed -i 's/^exec/CUDA_VISIBLE_DEVICES=$2 exec/' bin/ssh
        CUDA_VISIBLE_DEVICES=0 run --nodes good,broken -j 1 --retries 1 --each $(seq 10) -- \
            sh -c '[ $CUDA_VISIBLE_DEVICES = good ] && until grep -q again tasks.jsonl; do sleep 0.1; done' {}
        "#,
    );
}

#[test]
fn a_worker_starts_after_an_update_of_the_program() {
    Study::check(
        r#"
        cp -L bin/gossip-mgr program
        ./program tasks run --nodes n1 --each 1 -- \
            sh -c '[ -L program ] || (ln -sf bin/gossip-mgr program; kill -KILL $PPID)' {}
        "#,
    );
}

#[test]
fn a_signal_to_start_ends_the_program_behind_a_script() {
    Study::check(
        r#"
        gossip-mgr tasks start -j 1 -- sh -c 'setsid sh -c "touch began; exec sleep 999"; echo finished' &
        await test -e began; kill $!; ends 130 wait $!
        "#,
    );
}

#[test]
fn the_memory_of_the_coordinator_does_not_grow_with_the_output() {
    Study::check(
        r#"
        gossip-mgr tasks run --each 64M -- \
            sh -c 'yes $(seq 99) | head -c {}; touch written; until [ -e go ]; do sleep 0.1; done' &
        await test -e written
        peak=$(awk '/VmHWM/ { peak = $2 } /RssFile/ { print peak - $2 }' /proc/$(pgrep -P $!)/status)
        rm tasks.jsonl; ends 1 wait $!; [ $peak -lt 48000 ]
        "#,
    );
}
