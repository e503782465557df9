#!/bin/sh
# Makes Holdfast's changes to the platform OvmfXen. It runs in the root of EDK II's source tree.
set -eu

# edit SCRIPT FILE… runs sed, and fails if that changes nothing, as it would with a source that differs from what is expected here.
edit() {
	script=$1
	shift
	for file; do
		sed -i.before "$script" "$file"
		if cmp -s "$file.before" "$file"; then
			echo "make firmware: '$script' does not apply to $file; update $0" >&2
			exit 1
		fi
	done
}

# remove MODULE… leaves modules out of the firmware.
remove() {
	for module; do
		edit "/\/$module.inf *{/,/}/d; /\/$module.inf/d" $platform.dsc $platform.fdf
	done
}

platform=OvmfPkg/OvmfXen
manager=OvmfPkg/Library/PlatformBootManagerLib

# Find the boot loaders on the disks.
cp "$(dirname "$0")/BootLoaders.c" $manager
edit 's/^\[Sources\]/&\n  BootLoaders.c/' $manager/PlatformBootManagerLib.inf
edit 's/^\[LibraryClasses\]/&\n  FileHandleLib/' $manager/PlatformBootManagerLib.inf
edit 's/^#include "BdsPlatform.h"/&\nVOID AddInstalledBootLoaders (VOID);/' $manager/BdsPlatform.c
edit 's/SetBootOrderFromQemu ();/AddInstalledBootLoaders ();/' $manager/BdsPlatform.c

# Never write to a guest's disk. OVMF would rewrite a file NvVars at every boot, on a FAT that a power cut can corrupt.
edit '/PlatformBdsRestoreNvVarsFromHardDisk ();/d' $manager/BdsPlatform.c

# Use only emulated devices, as SeaBIOS does. The PV drivers cannot reconnect, so a migration or failover would hang a boot loader.
remove XenIoPvhDxe XenIoPciDxe XenBusDxe XenPvBlkDxe SerialDxe

# Read the emulated clock. OvmfXen's own always returns the same second of 2015.
clock=PcatRealTimeClockRuntimeDxe
edit "s,EmbeddedPkg/RealTimeClockRuntimeDxe/.*inf,PcAtChipsetPkg/$clock/$clock.inf," $platform.dsc $platform.fdf

# Measure delays with the ACPI timer. The library for the APIC timer calls boot services, which is not allowed at run time or at a high
# task priority: https://github.com/tianocore/edk2/issues/10374
edit 's,^\[LibraryClasses.common.DXE_\(RUNTIME_\)\?DRIVER\],&\n  TimerLib|OvmfPkg/Library/AcpiTimerLib/DxeAcpiTimerLib.inf,' $platform.dsc
# The ACPI timer is found by the host bridge's ID, which OvmfXen does not pass on.
edit '/^  mHostBridgeDevId = PciRead16/a\
  VOID *Hob = GetFirstGuidHob (&gUefiOvmfPkgPlatformInfoGuid);\
  ((EFI_HOB_PLATFORM_INFO *)GET_GUID_HOB_DATA (Hob))->HostBridgeDevId = mHostBridgeDevId;' OvmfPkg/XenPlatformPei/Platform.c

# An HVM guest has one PCI root bus. A search for 255 more asks the device model 8,000 times at every boot.
edit 's/PrimaryBus <= PCI_MAX_BUS/PrimaryBus == 0/' OvmfPkg/Library/PciHostBridgeLibScan/ScanForRootBridges.c

# Connect only the disks besides the consoles, look for no serial ports on PCI, load no palette for true colour, and do not read the
# IDE controller's addresses again for every command. Each saves thousands of requests to the device model, and so shortens a failover.
edit 's/EfiBootManagerConnectAll ();/VisitAllPciInstances (ConnectRecursivelyIfPciMassStorage);/' $manager/BdsPlatform.c
edit 's/= IsPciSerialController (Controller);/= EFI_UNSUPPORTED;/' MdeModulePkg/Bus/Pci/PciSioSerialDxe/Serial.c
edit '/^InitializeBochsGraphicsMode/,/^}/ { /SetDefaultPalette/d }' OvmfPkg/QemuVideoDxe/Driver.c
edit 's/= GetIdeRegisterIoAddr (.*;/= EFI_SUCCESS;/' MdeModulePkg/Bus/Ata/AtaAtapiPassThru/AtaAtapiPassThru.c

# Each timer tick polls the input devices through the device model. On a slow host that outlasts a tick of 10 ms, and the boot never
# proceeds. So tick 100 ms after the polling has ended, and leave out USB, because the keyboard is a PS/2 one.
cp "$(dirname "$0")/RestartTimer.h" OvmfPkg/LocalApicTimerDxe
timer=OvmfPkg/LocalApicTimerDxe/LocalApicTimerDxe
edit 's/^  NestedInterruptRestoreTPL (.*;/  RestartTimer (30);\n&\n  RestartTimer (1);/' $timer.c
edit 's/^#include "LocalApicTimerDxe.h"/&\n#include "RestartTimer.h"/' $timer.c
edit 's/\(define DEFAULT_TIMER_TICK_DURATION  *\)100000\b/\11000000/' $timer.h
remove UhciDxe EhciDxe XhciDxe UsbBusDxe UsbKbDxe UsbMassStorageDxe

# These serve the network stack, which is not built because it has no driver for the emulated NICs.
remove Hash2DxeCrypto RngDxe

# No interrupt handler changes CR8, and writing it back crashes the QEMU 7.2 that emulates the lab's hosts.
edit '/mov  *cr8, rax/d' UefiCpuPkg/Library/CpuExceptionHandlerLib/X64/ExceptionHandlerAsm.nasm
