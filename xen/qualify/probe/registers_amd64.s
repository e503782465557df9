#include "go_asm.h"
#include "textflag.h"

#define SYS_nanosleep 35

// func holdRegisters(r *round)
TEXT ·holdRegisters(SB), NOSPLIT, $0-8
	MOVQ  r+0(FP), R15
	MOVQ  round_pattern(R15), DI
	MOVQ  round_mask(R15), AX
	XORL  DX, DX
	TESTQ AX, AX
	JZ    legacyLoad
	XRSTOR64 (DI)
	JMP   sleep

legacyLoad:
	FXRSTOR64 (DI)

sleep:
	// The kernel keeps the vector registers. A signal only cuts the sleep short.
	MOVL $SYS_nanosleep, AX
	LEAQ round_sleep(R15), DI
	XORL SI, SI
	SYSCALL

	MOVQ round_general+0(R15), AX
	MOVQ round_general+8(R15), BX
	MOVQ round_general+16(R15), DX
	MOVQ round_general+24(R15), SI
	MOVQ round_general+32(R15), R8
	MOVQ round_general+40(R15), R9
	MOVQ round_general+48(R15), R10
	MOVQ round_general+56(R15), R11
	MOVQ round_general+64(R15), R12
	MOVQ round_general+72(R15), R13
	MOVQ round_spins(R15), CX

spin:
	DECQ CX
	JNZ  spin

	MOVQ AX, round_general+0(R15)
	MOVQ BX, round_general+8(R15)
	MOVQ DX, round_general+16(R15)
	MOVQ SI, round_general+24(R15)
	MOVQ R8, round_general+32(R15)
	MOVQ R9, round_general+40(R15)
	MOVQ R10, round_general+48(R15)
	MOVQ R11, round_general+56(R15)
	MOVQ R12, round_general+64(R15)
	MOVQ R13, round_general+72(R15)

	MOVQ  round_found(R15), DI
	MOVQ  round_mask(R15), AX
	XORL  DX, DX
	TESTQ AX, AX
	JZ    legacyStore
	XSAVE64 (DI)
	MOVQ  round_initial(R15), DI
	XRSTOR64 (DI)
	RET

legacyStore:
	FXSAVE64 (DI)
	RET

// func cpuid(leaf, subleaf uint32) (a, b, c uint32)
TEXT ·cpuid(SB), NOSPLIT, $0-20
	MOVL leaf+0(FP), AX
	MOVL subleaf+4(FP), CX
	CPUID
	MOVL AX, a+8(FP)
	MOVL BX, b+12(FP)
	MOVL CX, c+16(FP)
	RET

// func enabledState() uint32
TEXT ·enabledState(SB), NOSPLIT, $0-4
	XORL CX, CX
	XGETBV
	MOVL AX, ret+0(FP)
	RET
