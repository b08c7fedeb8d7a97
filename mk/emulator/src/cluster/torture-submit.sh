# shellcheck shell=sh
submit() { # NUMBER RANKS FATE SECONDS MINUTES
    for _ in 1 2 3 4 5; do
        id=$(sbatch --parsable -J "$1" -n "$2" -t "$5" -o /home/torture/%x --open-mode=append /home/torture/script "$3" "$4") && break
        sleep 5
    done
    [ -n "$id" ] || exit 1
    echo "job $1 $id"
    # Cancel every second such job from outside, so that some jobs end before they have begun.
    [ "$3" != cancelled ] || [ $(($1 % 2)) = 0 ] || (sleep "$4"; until scancel "$id"; do sleep 1; done) >/dev/null 2>&1 &
}
watch() { # JOBS
    until left=$(squeue -h --me -o %i) && [ -z "$left" ]; do
        [ -z "$left" ] || echo "left $(echo "$left" | wc -l)"
        sleep 5
    done
    # Read three lines for each job, because a job that began anew has several.
    tail -n $(($1 * 3)) /var/log/slurm-jobs | sed -n 's/^JobId=\([0-9]*\) .* JobState=\([A-Z_]*\) .*/state \1 \2/p'
    echo left 0
}
