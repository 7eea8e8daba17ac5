#include "textflag.h"

DATA ·fakeClockAt(SB)/8, $·fakeClock(SB)
GLOBL ·fakeClockAt(SB), RODATA, $8

// fakeClock replaces the vDSO clock_gettime. DI holds the clock ID and SI points to the result.
// It calls the real function and adjusts the result according to ·clockNow.
TEXT ·fakeClock(SB), NOSPLIT|NOFRAME, $0
	PUSHQ	SI
	PUSHQ	DI
	SUBQ	$8, SP
	MOVQ	·realClock(SB), AX
	CALL	AX
	ADDQ	$8, SP
	POPQ	DI
	POPQ	SI
	MOVQ	0(SI), AX
	IMULQ	$1000000000, AX
	ADDQ	8(SI), AX // nanoseconds

	MOVQ	·clockNow(SB), R8
	MOVL	DI, DI
	SHLQ	$4, DI
	ADDQ	R8, DI
	SUBQ	0(DI), AX // time since the change
	MOVQ	32(R8), CX
	SARQ	CX, AX
	ADDQ	8(DI), AX // plus the fake time at the change

	CQO
	MOVQ	$1000000000, CX
	IDIVQ	CX
	MOVQ	AX, 0(SI)
	MOVQ	DX, 8(SI)
	XORL	AX, AX
	RET
