# The code that a process gets into its vDSO. It runs at any address, and follows the calling convention of C.
# The values in braces come from `sys.rs`. The assembler refuses a part that grows into the next one.

.pushsection .rodata.wrong_clock_stubs, "a"
.globl wrong_clock_stubs
.hidden wrong_clock_stubs
wrong_clock_stubs:
.Lstubs:

# clock_gettime(edi: clock, rsi: timespec)
.org .Lstubs + {clock_gettime}
.Lclock_gettime:
    cmp edi, 31
    ja .Lother_clock
    mov eax, {wall_clocks}
    bt eax, edi
    jc .Lwall_clock
.Lother_clock:
    jmp qword ptr [rip + .Lstubs + {real_clock_gettime}]
.Lwall_clock:
    push rsi
    call qword ptr [rip + .Lstubs + {real_clock_gettime}]
    pop rsi
    test eax, eax
    jnz .Lclock_done

    # Fetch the offset, and record the reading.
    mov rcx, [rip + .Lstubs + {clock_address}]
    mov rdx, [rcx + {offset}]
    mov [rcx + {last_offset}], rdx
    lock inc qword ptr [rcx + {count}]

    # Add in nanoseconds. The sum is unsigned: a time before 1970 becomes 0.
    mov ecx, 1000000000
    mov rax, [rsi]
    imul rax, rcx
    add rax, [rsi + 8]
    add rax, rdx
    jge .Lsplit
    xor eax, eax
.Lsplit:
    xor edx, edx
    div rcx
    mov [rsi], rax
    mov [rsi + 8], rdx
    xor eax, eax
.Lclock_done:
    ret

# gettimeofday(rdi: timeval or null, rsi: timezone or null)
.org .Lstubs + {gettimeofday}
    # The kernel's function fills in only the time zone.
    push rdi
    xor edi, edi
    call qword ptr [rip + .Lstubs + {real_gettimeofday}]
    mov rsi, [rsp]
    test rsi, rsi
    jz .Lday_done

    # A timeval is a timespec with microseconds.
    xor edi, edi                    # CLOCK_REALTIME
    call .Lclock_gettime
    mov rsi, [rsp]
    mov eax, [rsi + 8]
    xor edx, edx
    mov ecx, 1000
    div ecx
    mov [rsi + 8], rax
    xor eax, eax
.Lday_done:
    pop rdi
    ret

# time(rdi: time_t or null)
.org .Lstubs + {time}
    push rdi
    sub rsp, 16
    mov edi, 5                      # CLOCK_REALTIME_COARSE
    mov rsi, rsp
    call .Lclock_gettime
    pop rax
    pop rcx
    pop rdi
    test rdi, rdi
    jz .Ltime_done
    mov [rdi], rax
.Ltime_done:
    ret

# Maps the file whose path is at rdi, and stops for the tracer with the address or a negative error number in rax.
.org .Lstubs + {map_clock}
    mov eax, 2                      # open
    mov esi, 2                      # O_RDWR
    syscall
    test eax, eax
    js .Lmapped

    mov r8, rax
    mov eax, 9                      # mmap
    xor edi, edi
    mov esi, {shared_size}
    mov edx, 3                      # PROT_READ | PROT_WRITE
    mov r10d, 1                     # MAP_SHARED
    xor r9d, r9d
    syscall

    push rax
    mov eax, 3                      # close
    mov edi, r8d
    syscall
    pop rax
.Lmapped:
    int3

.org .Lstubs + {size}
.popsection
