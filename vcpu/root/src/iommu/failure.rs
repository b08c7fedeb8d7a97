//! Why devices are not confined.

use core::fmt;

use plan::iommu::Unusable;
use plan::options::Reason;

use super::translation::Full;
use super::unit::Silent;

pub enum Failure {
    Off,
    Unusable(Unusable),
    Silent,
    /// A unit can neither be used nor be switched off.
    Stuck,
    Kernel(Reason),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        let text = match self {
            Self::Off => "tacet.iommu=off",
            Self::Unusable(reason) => return reason.fmt(f),
            Self::Silent => "a unit does not obey",
            Self::Stuck => "a unit does not obey, and cannot be switched off: devices may reach no memory at all",
            Self::Kernel(reason) => return reason.fmt(f),
        };
        f.write_str(text)
    }
}

impl From<Unusable> for Failure {
    fn from(reason: Unusable) -> Self {
        Self::Unusable(reason)
    }
}

impl From<Full> for Failure {
    fn from(_: Full) -> Self {
        Self::Unusable(Unusable::TooMany)
    }
}

impl From<Reason> for Failure {
    fn from(reason: Reason) -> Self {
        Self::Kernel(reason)
    }
}

impl From<Silent> for Failure {
    fn from(_: Silent) -> Self {
        Self::Silent
    }
}
