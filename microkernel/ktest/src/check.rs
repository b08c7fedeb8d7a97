//! Tests, their failures, and the code of their user programs. Nothing here depends on the way the kernel was started.

use core::fmt;

use abi::Error;

pub struct Test {
    pub name: &'static str,
    /// Cores that the test needs.
    pub cores: u64,
    pub run: fn() -> Outcome,
}

/// Why a test failed: the line, and the value seen there.
pub struct Failure {
    pub line: u32,
    pub saw: [u64; 2],
    pub error: Option<Error>,
}

pub type Outcome = Result<(), Failure>;

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "line {}: saw {:#x} {:#x} {:?}", self.line, self.saw[0], self.saw[1], self.error)
    }
}

impl From<Error> for Failure {
    #[track_caller]
    fn from(error: Error) -> Self {
        Self { line: core::panic::Location::caller().line(), saw: [0; 2], error: Some(error) }
    }
}

/// Fail unless two numbers are equal.
#[track_caller]
pub fn equal(saw: u64, expected: u64) -> Outcome {
    if saw == expected {
        return Ok(());
    }
    Err(Failure { line: core::panic::Location::caller().line(), saw: [saw, expected], error: None })
}

/// Fail unless a condition holds.
#[track_caller]
pub fn holds(condition: bool) -> Outcome {
    equal(u64::from(condition), 1)
}

/// The places of a user program's page of code and its page of data.
pub const CODE: u64 = 0x40_0000;
pub const DATA: u64 = 0x80_0000;

/// Machine code of a user program: `code!(NAME, "instruction", ...)` defines it, `bytes(&NAME)`
/// gives it. The code must be position independent. Local labels 98 and 99 are reserved.
#[macro_export]
macro_rules! code {
    ($name:ident, $($line:literal),+ $(,)?) => {
        core::arch::global_asm!(
            ".section .rodata",
            concat!(".global ", stringify!($name)),
            ".balign 8",
            concat!(stringify!($name), ":"),
            ".quad 99f - 98f",
            "98:", $($line,)+ "99:",
            ".text",
        );
        unsafe extern "C" {
            static $name: u64;
        }
    };
}

pub fn bytes(code: *const u64) -> &'static [u8] {
    // SAFETY: `code!` puts the length before the instructions.
    unsafe { core::slice::from_raw_parts(code.add(1).cast(), *code as usize) }
}
