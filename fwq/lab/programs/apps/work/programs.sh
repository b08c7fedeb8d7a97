# shellcheck shell=sh
# The programs of `mk bench apps`, for both instruments. fwq/lab/src/bench/apps/list.rs has their commands.
#
#   NAME_prepare   runs before each run, if there is such a function
#   NAME_answer    prints the part of the results that must be the same on all systems
#   NAME_loop      prints the milliseconds of the main loop, if the program has one
#
# The file $output has the program's output. For programs with stamps each line begins with the millisecond of its arrival.
output=${output-} ranks=${ranks-}

lammps_answer() { awk '$1 == 120' "$output"; }
lammps_loop() { awk '/^Loop time/ { ms = 1000 * $4 } END { print ms }' "$output"; }

gromacs_prepare() {
	[ ! -e topol.tpr ] || return 0
	printf '#include "oplsaa.ff/%s.itp"\n' forcefield spce >topol.top
	printf '[ system ]\nwater\n[ molecules ]\nSOL 216\n' >>topol.top
	gmx grompp -f water.mdp -c /usr/share/gromacs/top/spc216.gro
}
gromacs_answer() { awk '/ Potential / { getline answer } END { print answer }' md.log; }
# GROMACS prints seconds with too few digits. So the time of 31 steps of 1 fs comes from its nanoseconds per day.
gromacs_loop() { awk '/^Performance:/ { print 31e-6 * 86400e3 / $2 }' md.log; }

# hpcc has no main loop, so the figure is the time of HPL and both parallel RandomAccess. It has no warm-up either, so cat reads its code.
hpcc_prepare() { rm -f hpccoutf.txt && ldd /usr/bin/hpcc | grep -o '/[^ ]*' | xargs cat /usr/bin/hpcc >/dev/null; }
hpcc_answer() { grep -E '^(Success|HPL_RnormI)=' hpccoutf.txt; }
hpcc_loop() { awk -F = '/^(HPL|MPIRandomAccess|MPIRandomAccess_LCG)_time=/ { ms += 1000 * $2 } END { print ms }' hpccoutf.txt; }

# This project's own programs.
own_answer() { grep '^answer' "$output"; }
own_loop() { awk '/^loop:/ { print 1000 * $2 }' "$output"; }

# The self-consistent field of two atoms of silicon. ld1.x makes their pseudopotential.
espresso_prepare() { rm -rf espresso && { [ -e Si.upf ] || ld1.x <atom.in; }; }
espresso_answer() { awk '/! +total energy/ { print $(NF - 1) }' "$output"; }
espresso_loop() { awk '/Self-consistent Calc/ { begin = $1 } /End of self/ { ms = $1 - begin } END { print ms }' "$output"; }

foam_prepare() {
	rm -rf cavity/processor*/0.*
	[ ! -e cavity/processor0 ] || return 0
	sed -i "s/RANKS/$ranks/g" cavity/system/decomposeParDict && blockMesh -case cavity && decomposePar -case cavity
}
foam_answer() { awk '/cumulative/ { answer = $NF } END { print answer }' "$output"; }
foam_loop() { awk '/Starting time loop/ { begin = $1 } /ExecutionTime/ { ms = $1 - begin } END { print ms }' "$output"; }

hdf5_prepare() { rm -f /tmp/snapshots.h5 && { [ -e snapshots ] || h5pcc -shlib -O2 -o snapshots snapshots.c; }; }
# The answer is the content of the last snapshot.
hdf5_answer() { h5dump -d field19 -b LE -o last /tmp/snapshots.h5 >/dev/null && cksum <last; }
hdf5_loop() { own_loop; }

gcc_prepare() { rm -f meter.o; }
gcc_answer() { sha256sum meter.o; }

# prepare NAME
prepare() { ! command -v "$1_prepare" >/dev/null || "$1_prepare"; }
