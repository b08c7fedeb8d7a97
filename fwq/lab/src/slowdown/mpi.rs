//! The MPI libraries of `mk fwq`. Each runs with its own defaults.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Mpi {
    /// Debian's Open MPI 4.1
    #[default]
    #[value(name = "open-mpi-4")]
    OpenMpi4,
    #[value(name = "open-mpi-5")]
    OpenMpi5,
    Mpich,
    Intel,
}

impl Mpi {
    /// The package of conda-forge, for a library that the image lacks.
    pub fn package(self) -> Option<&'static str> {
        match self {
            Self::OpenMpi4 => None,
            Self::OpenMpi5 => Some("openmpi=5"),
            Self::Mpich => Some("mpich=5"),
            Self::Intel => Some("impi_rt"),
        }
    }

    /// The folder of that package on its disk.
    pub fn folder(self) -> &'static str {
        self.package().and_then(|package| package.split('=').next()).unwrap_or_default()
    }

    /// Whether a waiting rank runs an event loop every 10 ms. MPICH makes no call in a barrier. Intel MPI makes calls in each,
    /// so these lengthen all steps alike, on any number of ranks.
    pub fn has_event_loop(self) -> bool {
        matches!(self, Self::OpenMpi4 | Self::OpenMpi5)
    }
}
