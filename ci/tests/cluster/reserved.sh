# shellcheck shell=bash
# Another user's job only sleeps on its cores. Root, a step of this job and the next job ask for these cores.

user() { runuser -u nobody -- "$@"; }
are_reserved() { [ "$(decouple status | grep -c reserved)" = "$1" ]; }

job=$(user sbatch --parsable -w node1 -o /dev/null -n 2 --wrap 'sleep infinity') || exit
check 'the job reserves its cores' soon are_reserved 2
check 'root gets no core' prints 'reserved by PID [0-9]* (slurm_script)' decouple --now true
check 'a step of the job gets the cores' user srun --jobid "$job" -n 2 --mpi=none decouple --now true
user scancel "$job"
check 'the cores become free' soon are_reserved 0
usermod -aG tacet nobody
check 'a program gets a core' user decouple --now true
check 'the next job gets all cores' user srun -n 4 --mpi=none decouple --now true
plan
