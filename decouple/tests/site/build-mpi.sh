#!/bin/sh
# Builds programs with the MPI libraries that install.sh has fetched: build-mpi.sh SOFTWARE DIRECTORY [fwq]
set -e
out=$2
cd "$(dirname "$0")"
# The libraries' own mpicc works only at the place that it has in the machine.
cat >"$out/mpicc" <<'END'
#!/bin/sh
[ "$1" != -show ] || exec echo "gcc '-I$MPI/include' '-L$MPI/lib' -lmpi"
exec gcc "-I$MPI/include" "$@" "-L$MPI/lib" -lmpi
END
chmod +x "$out/mpicc"
for name in openmpi mpich; do
	export MPI="$1/$name" MPICC="$out/mpicc"
	"$MPICC" -O1 -fopenmp -DWITH_MPI -o "$out/where-$name" where.c
	[ "$3" = fwq ] || continue
	# This crate does not notice another library by itself.
	cargo clean --release -p mpi-sys
	cargo build --release -p fwq --features mpi --bin mpi-fwq
	cp "$CARGO_TARGET_DIR/release/mpi-fwq" "$out/mpi-fwq-$name"
done
