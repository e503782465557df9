// Lets the timer's interrupt handler put off the next tick while the callbacks of this one run.

#include <Register/LocalApic.h>

// Xen's emulated APIC timer counts at 100 MHz, and UEFI's periods are in units of 100 ns.
#define APIC_COUNTS_PER_UNIT  10

extern volatile UINT64  mTimerPeriod;

// LocalApicLib has this function, but does not declare it.
VOID EFIAPI WriteLocalApicReg (UINTN MmioOffset, UINT32 Value);

// Makes the next tick come after a number of periods from now.
STATIC VOID
RestartTimer (UINT32 Periods)
{
  WriteLocalApicReg (XAPIC_TIMER_INIT_COUNT_OFFSET, (UINT32)MIN (Periods * mTimerPeriod * APIC_COUNTS_PER_UNIT, MAX_UINT32));
}
