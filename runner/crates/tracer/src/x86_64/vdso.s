# Code that runs inside traced processes. It fills one page, and the shared clock follows on the next (see vdso.rs).
# The entry points are 128 bytes apart.
.pushsection .rodata
.globl whitewater_vdso
.hidden whitewater_vdso
.balign 128
whitewater_vdso:
.Lcode:
.set .Lnow, .Lcode + 4096
.set .Lyield_at, .Lnow + 8
.set .Lmonotonic_offset, .Lnow + 16
.set .Lwall_offset, .Lnow + 24
.set .Lresumed_at, .Lnow + 32
.set .Lunskewed_wall_offset, .Lnow + 40

# clock_gettime(edi: clock, rsi: result)
    mov %es, %eax                   # Set only in FUSE threads, which must not advance the clock.
    test %ax, %ax
    jnz .Lfuse
    lea -2(%rdi), %eax              # The tracer answers for CPU clocks and unknown ones.
    cmp $1, %eax
    jbe .Lask
    cmp $11, %edi
    ja .Lask
    addq $200, .Lnow(%rip)
    mov .Lnow(%rip), %rax
    cmp .Lyield_at(%rip), %rax
    jl 1f
    mov $24, %eax                   # sched_yield, because the thread may be polling the clock.
    syscall
    mov .Lnow(%rip), %rax
1:  mov .Lmonotonic_offset(%rip), %rdx
    mov .Lwall_offset(%rip), %r8
.Lconvert:
    mov ${wall_clocks}, %ecx
    bt %edi, %ecx
    cmovc %r8, %rdx
    add %rdx, %rax
    xor %edx, %edx
    mov $1000000000, %ecx
    div %rcx
    mov %rax, (%rsi)
    mov %rdx, 8(%rsi)
    xor %eax, %eax
    ret

# gettimeofday(rdi: result, rsi: obsolete time zone)
.org .Lcode + 128
    test %rsi, %rsi
    jz 1f
    movq $0, (%rsi)
1:  test %rdi, %rdi
    jz 2f
    mov %rdi, %rsi
    xor %edi, %edi
    call .Lcode
    mov %rdx, %rax
    xor %edx, %edx
    mov $1000, %ecx
    div %rcx
    mov %rax, 8(%rsi)
2:  xor %eax, %eax
    ret
.Lfuse:
    mov .Lresumed_at(%rip), %rax
    xor %edx, %edx
    mov .Lunskewed_wall_offset(%rip), %r8
    jmp .Lconvert

# time(rdi: result or null)
.org .Lcode + 256
    push %rdi
    sub $16, %rsp
    mov %rsp, %rsi
    xor %edi, %edi
    call .Lcode
    pop %rax
    pop %rdx
    pop %rdi
    test %rdi, %rdi
    jz 1f
    mov %rax, (%rdi)
1:  ret

# getcpu(rdi: CPU, rsi: NUMA node)
.org .Lcode + 384
    xor %eax, %eax
    test %rdi, %rdi
    jz 1f
    mov %eax, (%rdi)
1:  test %rsi, %rsi
    jz 2f
    mov %eax, (%rsi)
2:  ret

# clock_getres
.org .Lcode + 512
    mov $229, %eax
    syscall
    ret
.Lask:
    mov $228, %eax
    syscall
    ret

# getrandom: ENOSYS makes the caller use the system call.
.org .Lcode + 640
    mov $-38, %rax
    ret

# The loader, which runs first after exec. It maps r15 bytes of the file named by r13 at r14, and jumps to r12.
.org .Lcode + 768
    mov $158, %eax                  # arch_prctl(ARCH_SET_CPUID, 0) traps cpuid, if the CPU can.
    mov $0x1012, %edi
    xor %esi, %esi
    syscall
    mov $2, %eax                    # open
    mov %r13, %rdi
    mov $2, %esi
    syscall
    mov %rax, %r8
    mov $9, %eax                    # mmap, shared and fixed
    mov %r14, %rdi
    mov %r15, %rsi
    mov $7, %edx
    mov $0x11, %r10d
    xor %r9d, %r9d
    syscall
    cmp %rax, %r14
    je 1f
    mov ${load_failed}, %eax
    syscall
1:  mov $3, %eax                    # close
    mov %r8, %rdi
    syscall
    xor %edx, %edx
    jmp *%r12
.org .Lcode + 896
.popsection
