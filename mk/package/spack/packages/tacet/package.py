"""Spack's recipe for the tools. The module needs root, and stays with the administrator."""

from pathlib import Path

from spack.package import Executable, Package, depends_on, variant, version


class Tacet(Package):
    """Run the threads of parallel programs alone on their cores, and measure the operating system's noise."""

    git = Path(__file__).resolve().parents[5].as_uri()
    version("main", branch="main")

    variant("mpi", default=True, description="Build the libraries for MPI programs")
    variant("slurm", default=False, description="Build the plug-in for Slurm")

    depends_on("c", type="build")
    depends_on("gmake", type="build")
    depends_on("rust@1.100:", type="build")
    depends_on("mpi", when="+mpi")
    depends_on("slurm", when="+slurm")

    def install(self, spec: object, prefix: str) -> None:
        # With DESTDIR the installer leaves systemd and the dynamic linker alone, also for root.
        cache = Path(self.stage.path) / "cache"
        Executable("make")("install", "MODULE=no", f"PREFIX={prefix}", "DESTDIR=/", f"TACET_CACHE={cache}")
