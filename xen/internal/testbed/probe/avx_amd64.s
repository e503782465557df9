#include "textflag.h"

// func holdAVX(pattern *[4]uint64, holding *atomic.Int32, checks, changes *atomic.Int64)
TEXT ·holdAVX(SB), NOSPLIT, $0-32
	MOVQ pattern+0(FP), AX
	MOVQ holding+8(FP), BX
	MOVQ checks+16(FP), CX
	MOVQ changes+24(FP), DX

load:
	VMOVDQU (AX), Y7

compare:
	INCQ   (CX)
	VXORPS (AX), Y7, Y0
	VPTEST Y0, Y0
	JZ     equal
	INCQ   (DX)
	JMP    load

equal:
	CMPL (BX), $0
	JNE  compare
	VZEROUPPER
	RET
