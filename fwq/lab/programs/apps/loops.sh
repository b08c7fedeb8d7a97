# shellcheck shell=bash
# The programs of `mk bench apps --main-loops`. mk writes a job that sets `ranks`, and then calls `measure` for each figure.
# shellcheck source=mk/emulator/guest/systems.sh
. ./systems.sh
ranks=${ranks:?}
set -o pipefail
export OMP_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1 GMX_MAXBACKUP=-1 WM_PROJECT_DIR=/usr/share/openfoam
mv work/* .
# In the shorter runs the first touches of Open MPI's buffers would decide.
sed -i 's/^200$/400/' hpccinf.txt
sed -i 's/^ROUNDS = .*/ROUNDS = 30/' words.py

# Each program's function gets the launcher's words. It prints the main loop's milliseconds, and then the program's answer.

lammps() {
	{ sed 's/^run .*/run 20/' in.melt && echo 'run 100'; } >in.longer
	"$@" lmp -in in.longer -log none >output || return
	awk '/^Loop time/ { ms = 1000 * $4 } $1 == 120 { answer = $0 } END { print ms, answer }' output
}

make_water() {
	printf '#include "oplsaa.ff/%s.itp"\n' forcefield spce >topol.top
	printf '[ system ]\nwater\n[ molecules ]\nSOL 216\n' >>topol.top
	gmx grompp -f water.mdp -c /usr/share/gromacs/top/spc216.gro
}

# GROMACS prints seconds with too few digits. So the time of 31 steps of 1 fs comes from its nanoseconds per day.
gromacs() {
	[ -e topol.tpr ] || make_water >output || return
	"$@" gmx_mpi mdrun -reprod -pin off -npme 0 -resetstep 50 -noconfout >output || return
	awk '/^Performance:/ { ms = 31e-6 * 86400e3 / $2 } / Potential / { getline answer } END { print ms, answer }' md.log
}

# hpcc has no main loop, so the figure is the time of HPL and both parallel RandomAccess. It has no warm-up either, so cat reads its code.
hpcc() {
	rm -f hpccoutf.txt
	ldd /usr/bin/hpcc | grep -o '/[^ ]*' | xargs cat /usr/bin/hpcc >/dev/null
	"$@" hpcc >output || return
	awk -F = '/^(HPL|MPIRandomAccess|MPIRandomAccess_LCG)_time=/ { ms += 1000 * $2 }
		/^(Success|HPL_RnormI)=/ { answer = answer $0 } END { print ms, answer }' hpccoutf.txt
}

words() {
	"$@" python3 words.py >output || return
	awk '/^loop:/ { ms = 1000 * $2 } /^answer:/ { answer = $0 } END { print ms, answer }' output
}

# The self-consistent field of two atoms of silicon. ld1.x makes their pseudopotential.
espresso() {
	[ -e Si.upf ] || ld1.x <atom.in >output || return
	rm -rf espresso
	"$@" pw.x -in scf.in | ./stamp >output || return
	awk '/Self-consistent Calc/ { begin = $1 } /End of self/ { ms = $1 - begin } $2 == "!" { answer = $6 } END { print ms, answer }' output
}

make_cavity() {
	tar -xf cavity.tar && sed -i "s/RANKS/$ranks/g" cavity/system/decomposeParDict && blockMesh -case cavity && decomposePar -case cavity
}

foam() {
	[ -e cavity/processor0 ] || make_cavity >output || return
	rm -rf cavity/processor*/0.*
	"$@" icoFoam -case cavity -parallel | ./stamp >output || return
	awk '/Starting time loop/ { begin = $1 } /ExecutionTime/ { ms = $1 - begin } /cumulative/ { answer = $NF } END { print ms, answer }' output
}

# The answer is the content of the last snapshot.
hdf5() {
	[ -e snapshots ] || h5pcc -shlib -O2 -o snapshots snapshots.c >output || return
	rm -f /tmp/snapshots.h5
	"$@" ./snapshots >output && h5dump -d field19 -b LE -o last /tmp/snapshots.h5 >/dev/null || return
	awk -v answer="$(cksum <last)" '/^loop:/ { print 1000 * $2, answer }' output
}

# with_threads CORES COMMAND...: one rank, with a thread on each core from the second on.
with_threads() {
	echo "rank 0=localhost slot=1-$1" >rankfile
	OMP_NUM_THREADS=$1 OMP_PROC_BIND=true mpirun -n 1 --rankfile rankfile "${@:2}"
}

# measure TITLE NAME PROGRAM LAUNCHER WORDS...: a run that fails leaves only results/NAME.log.
measure() {
	local line
	echo "progress: $1"
	: >output
	line=$(MPIEXEC_TIMEOUT=60 "$3" ${timer:+"$timer"} "$4" "$ranks" env LD_PRELOAD="$PWD/pace.so" "${@:5}" 2>"results/$2.log") &&
		echo "$line" >"results/$2"
	cat output >>"results/$2.log"
}

# time_command COMMAND...: writes the command's microseconds to the file `whole`.
time_command() {
	local begin status
	./set-pace exact
	begin=${EPOCHREALTIME/./}
	TIMES_WHOLE_COMMAND=yes "$@"
	status=$?
	echo $((${EPOCHREALTIME/./} - begin)) >whole
	./set-pace quick
	return $status
}

# The same as measure. results/NAME.whole also gets the milliseconds of the whole command, from mpirun's start to its end.
measure_whole() {
	timer=time_command measure "$@"
	[ ! -e "results/$2" ] || awk -v us="$(<whole)" '{ $1 = sprintf("%.3f", us / 1000); print }' "results/$2" >"results/$2.whole"
}

# warm_up TITLE PROGRAM LAUNCHER: each timed run shall find the program in the page cache. Those runs report a failure.
warm_up() {
	echo "progress: warm-up: $1"
	MPIEXEC_TIMEOUT=60 "$2" "$3" "$ranks" >/dev/null 2>&1
}

# measure_steps NAME WORDS...: 400 steps of 100 µs with each variant. Steps have no answer.
measure_steps() {
	echo "progress: $1: steps"
	job "$ranks" "${@:2}" ./stepper "$1" 100 400 none clock line 2>"results/steps.$1.log" |
		awk '{ print 400 * $3 / 1e6, "-" >"results/steps-" $2 "." $1 }'
}

# switch_off [PARAMETER]: the module has all its shortcuts but this one.
switch_off() {
	[ -z "${switched_off-}" ] || echo 1 >"/sys/module/decouple/parameters/$switched_off" || exit
	switched_off=${1-}
	[ -z "$switched_off" ] || echo 0 >"/sys/module/decouple/parameters/$switched_off" || exit
}
