//go:build failpoint

#include "textflag.h"

GLOBL original<>(SB), NOPTR, $8
GLOBL shift<>(SB), NOPTR, $8

// func shiftClock(seconds *byte)
TEXT ·shiftClock(SB), NOSPLIT, $0-8
	MOVQ seconds+0(FP), AX
	MOVQ AX, shift<>(SB)
	MOVQ runtime·vdsoClockgettimeSym(SB), AX
	MOVQ AX, original<>(SB)
	LEAQ shifted<>(SB), AX
	MOVQ AX, runtime·vdsoClockgettimeSym(SB)
	RET

// int shifted(clockid_t DI, struct timespec *SI), called as a C function on the system stack.
TEXT shifted<>(SB), NOSPLIT|NOFRAME, $0
	MOVQ  original<>(SB), AX
	TESTL DI, DI              // CLOCK_REALTIME is 0
	JEQ   wall
	JMP   AX

wall:
	PUSHQ SI                  // also aligns the stack
	CALL  AX
	POPQ  SI
	MOVQ  shift<>(SB), CX
	MOVQ  (CX), CX
	ADDQ  CX, (SI)
	RET
