//! Gives each embedded server the same allocator as its standalone binary.
//!
//! `raft-node` and `event-store` make dozens of small allocations for each request, and mimalloc serves those
//! faster than glibc. However, mimalloc takes a tenth more memory, and at least a few megabytes for its huge
//! pages. That is the wrong trade for the checker and the cache, which keep the system's allocator.
#![expect(unsafe_code, reason = "an allocator")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::ffi::{CStr, c_char};
use std::sync::LazyLock;

use mimalloc::MiMalloc;

#[global_allocator]
static ALLOCATOR: ByProgramName = ByProgramName;

/// True if this process uses mimalloc. The choice is fixed at the first allocation, so that memory is always
/// freed by the allocator that it came from.
static USES_MIMALLOC: LazyLock<bool> = LazyLock::new(|| {
    unsafe extern "C" {
        /// The file name in `argv[0]`, set by libc. `std::env::args` can't be used here, because it
        /// allocates.
        static program_invocation_short_name: *const c_char;
    }
    // SAFETY: The C library sets the variable before any code of this program runs, and nothing changes it
    // later.
    let name = unsafe { program_invocation_short_name };
    // SAFETY: A non-null `name` points to a NUL-terminated string that lives as long as the process.
    !name.is_null() && matches!(unsafe { CStr::from_ptr(name) }.to_bytes(), b"raft-node" | b"event-store")
});

struct ByProgramName;

// SAFETY: Every call goes unchanged to one allocator, which is the same for the whole run of the process.
unsafe impl GlobalAlloc for ByProgramName {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller upholds the `GlobalAlloc` contract, and the arguments are forwarded unchanged.
        unsafe { if *USES_MIMALLOC { MiMalloc.alloc(layout) } else { System.alloc(layout) } }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: The caller upholds the `GlobalAlloc` contract, and the arguments are forwarded unchanged.
        unsafe { if *USES_MIMALLOC { MiMalloc.alloc_zeroed(layout) } else { System.alloc_zeroed(layout) } }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: The caller upholds the `GlobalAlloc` contract, and `block` came from the same allocator.
        unsafe {
            if *USES_MIMALLOC {
                MiMalloc.realloc(block, layout, size)
            } else {
                System.realloc(block, layout, size)
            }
        }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: The caller upholds the `GlobalAlloc` contract, and `block` came from the same allocator.
        unsafe {
            if *USES_MIMALLOC { MiMalloc.dealloc(block, layout) } else { System.dealloc(block, layout) }
        }
    }
}
