#!/bin/sh
# shell.sh MK: `mk shell` with --copy, whose first QEMU crashes. It runs on the host, in a folder that has heat.c.
set -e
"$1" exec mpicc -O2 -fopenmp -o heat heat.c
mkdir bin input
echo 'an input' >input/file
cat >bin/qemu-system-x86_64 <<'END'
#!/bin/sh
[ -e "$0.crashed" ] || { touch "$0.crashed" && kill -SEGV $$; }
PATH=${PATH#*:} exec qemu-system-x86_64 "$@"
END
chmod +x bin/*
# The disk may be a user's, so the machine writes to a snapshot.
echo 'cat input/file; mpirun -n 2 ./heat; exit' |
	PATH=$PWD/bin:$PATH "$1" shell --small --system stock --copy heat --copy input/ -- -snapshot 2>&1 | tee said
grep -q 'booted again' said && grep -q 'an input' said && grep -q 'kept 100.000' said
