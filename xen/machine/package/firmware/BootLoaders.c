// Boot options for the systems that are installed on a guest's disks.
//
// An installer records its boot loader in a UEFI variable. xl has no store for variables, so that is gone at the next boot. This file
// derives the options from the disks instead, which are the same on every host, in every backup and in every export.

#include "BdsPlatform.h"

#include <Library/FileHandleLib.h>
#include <Protocol/BlockIo.h>

// QEMU puts the first device of xl's setting "boot" into the low half of a CMOS register.
#define CMOS_INDEX_PORT  0x70
#define CMOS_DATA_PORT   0x71
#define CMOS_BOOT_ORDER  0x3d
#define BOOT_DEVICE_CD   3

// What installers put into \EFI\VENDOR, in order of preference. Windows is last, because the others can start it.
STATIC CONST CHAR16  *mLoaders[] = {
  L"shimx64.efi", L"grubx64.efi", L"systemd-bootx64.efi", L"loader.efi", L"Boot\\bootmgfw.efi"
};

typedef struct {
  EFI_HANDLE         Volume;
  EFI_FILE_HANDLE    Root;
  UINTN              Position; // of the next option in BootOrder; beyond the end, options are appended
} SCAN;

// Adds a boot option for a file, if the volume has it.
STATIC VOID
AddLoader (SCAN *Scan, CHAR16 *Path)
{
  EFI_FILE_HANDLE               File;
  EFI_DEVICE_PATH_PROTOCOL      *DevicePath;
  EFI_BOOT_MANAGER_LOAD_OPTION  Option;
  EFI_STATUS                    Status;

  if (EFI_ERROR (Scan->Root->Open (Scan->Root, &File, Path, EFI_FILE_MODE_READ, 0))) {
    return;
  }
  File->Close (File);

  DevicePath = FileDevicePath (Scan->Volume, Path);
  if (DevicePath == NULL) {
    return;
  }
  Status = EfiBootManagerInitializeLoadOption (
             &Option, LoadOptionNumberUnassigned, LoadOptionTypeBoot, LOAD_OPTION_ACTIVE, Path, DevicePath, NULL, 0);
  if (!EFI_ERROR (Status)) {
    EfiBootManagerAddLoadOptionVariable (&Option, Scan->Position++);
    EfiBootManagerFreeLoadOption (&Option);
  }
  FreePool (DevicePath);
}

// Adds a boot option for each \EFI\*\Loader.
STATIC VOID
AddVendorLoaders (SCAN *Scan, CONST CHAR16 *Loader)
{
  EFI_FILE_HANDLE  Folder;
  EFI_FILE_INFO    *Entry;
  EFI_STATUS       Status;
  CHAR16           *Path;
  BOOLEAN          Done = FALSE;

  if (EFI_ERROR (Scan->Root->Open (Scan->Root, &Folder, L"\\EFI", EFI_FILE_MODE_READ, 0))) {
    return;
  }
  Status = FileHandleFindFirstFile (Folder, &Entry);
  while (!EFI_ERROR (Status) && !Done) {
    if (((Entry->Attribute & EFI_FILE_DIRECTORY) != 0) && (Entry->FileName[0] != L'.')) {
      Path = CatSPrint (NULL, L"\\EFI\\%s\\%s", Entry->FileName, Loader);
      if (Path != NULL) {
        AddLoader (Scan, Path);
        FreePool (Path);
      }
    }
    Status = FileHandleFindNextFile (Folder, Entry, &Done); // frees Entry after the last one
  }
  Folder->Close (Folder);
}

// Adds the boot loaders of a volume, unless it is on a disc, for which EDK II has made an option.
STATIC VOID
ScanVolume (SCAN *Scan)
{
  EFI_BLOCK_IO_PROTOCOL            *Device;
  EFI_SIMPLE_FILE_SYSTEM_PROTOCOL  *FileSystem;

  if (EFI_ERROR (gBS->HandleProtocol (Scan->Volume, &gEfiBlockIoProtocolGuid, (VOID **)&Device)) || Device->Media->RemovableMedia) {
    return;
  }
  if (EFI_ERROR (gBS->HandleProtocol (Scan->Volume, &gEfiSimpleFileSystemProtocolGuid, (VOID **)&FileSystem))) {
    return;
  }
  if (EFI_ERROR (FileSystem->OpenVolume (FileSystem, &Scan->Root))) {
    return;
  }
  // Any firmware without variables boots this file, so it stays first. It is also how a guest with several systems chooses one.
  AddLoader (Scan, EFI_REMOVABLE_MEDIA_FILE_NAME);
  for (UINTN Index = 0; Index < ARRAY_SIZE (mLoaders); Index++) {
    AddVendorLoaders (Scan, mLoaders[Index]);
  }
  Scan->Root->Close (Scan->Root);
}

STATIC BOOLEAN
BootsDiscFirst (VOID)
{
  IoWrite8 (CMOS_INDEX_PORT, CMOS_BOOT_ORDER);
  return (IoRead8 (CMOS_DATA_PORT) & 0x0f) == BOOT_DEVICE_CD;
}

// Adds the boot loaders of all disks. EDK II's own options begin with the CD drive, so a forgotten disc would start its installer after
// a failover. The disks therefore go before them, unless the guest's configuration says otherwise.
VOID
AddInstalledBootLoaders (VOID)
{
  EFI_HANDLE  *Volumes;
  UINTN       Count;
  SCAN        Scan;

  if (EFI_ERROR (gBS->LocateHandleBuffer (ByProtocol, &gEfiSimpleFileSystemProtocolGuid, NULL, &Count, &Volumes))) {
    return;
  }
  Scan.Position = BootsDiscFirst () ? MAX_UINT16 : 0;
  for (UINTN Index = 0; Index < Count; Index++) {
    Scan.Volume = Volumes[Index];
    ScanVolume (&Scan);
  }
  FreePool (Volumes);
}
