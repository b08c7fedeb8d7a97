//! Names of method numbers, for log lines.

use core::fmt;

/// A method's number, which displays as the method's name.
pub struct Method(pub u64);

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        macro_rules! names {
            ($($name:ident)*) => {
                match self.0 {
                    $(crate::$name => f.write_str(stringify!($name)),)*
                    number => write!(f, "method {number:#x}"),
                }
            };
        }
        names!(
            UNTYPED_RETYPE UNTYPED_FREE UNTYPED_CHAIN UNTYPED_PREFER CSPACE_COPY CSPACE_DELETE CSPACE_REVOKE CSPACE_PUT CSPACE_MOVE TASK_MAP
            TASK_UNMAP TASK_TABLES OBJECT_NAME THREAD_CONFIGURE THREAD_BIND THREAD_START THREAD_STOP THREAD_RESUME THREAD_VCPU
            THREAD_TIMER THREAD_DECOUPLE THREAD_RUN THREAD_WAKE THREAD_CANCEL THREAD_DEPUTY IRQ_BIND IRQ_ACK
            IRQ_MSI IRQ_CORE MACHINE_MSI MACHINE_GSI MACHINE_DEVICE MACHINE_EXIT MACHINE_PORT LOG_WRITE LOG_READ RANGE_ADDRESS RANGE_JOIN CPU_ID
            CPU_ERROR CPU_REGISTER CPU_SPECULATION CPU_SLEEP MACHINE_REGISTER MACHINE_DEFEND LOG_LEAVE_SCREEN TASK_BORROW
        )
    }
}
