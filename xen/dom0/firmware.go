package dom0

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"holdfast/xen/hypervisor/xlcfg"
)

// packagedFirmware belongs to the package holdfast-firmware, which links the toolstack's path to it.
const packagedFirmware = "/usr/share/holdfast/OVMF.fd"

// defaultFirmware returns the file that the toolstack gives to UEFI guests, or "" if that is not known.
var defaultFirmware = sync.OnceValue(func() string { return findFirmware(os.DirFS("/")) })

// findFirmware reads the path of OVMF from libxl. Each distribution compiles another one in, and no command prints it.
func findFirmware(root fs.FS) string {
	for _, folder := range []string{"usr/local/lib*", "usr/lib/x86_64-linux-gnu", "usr/lib*"} {
		libraries, _ := fs.Glob(root, folder+"/libxenlight.so.*") // the pattern is valid
		if len(libraries) == 0 {
			continue
		}
		library, _ := fs.ReadFile(root, libraries[len(libraries)-1]) // one that cannot be read names no path
		for text := range bytes.SplitSeq(library, []byte{0}) {
			if bytes.HasPrefix(text, []byte("/")) && strings.Contains(strings.ToLower(string(text)), "ovmf") {
				return string(text)
			}
		}
		break
	}
	return ""
}

// usesPackagedFirmware reports whether UEFI guests get the firmware of holdfast-firmware.
func usesPackagedFirmware() bool {
	target, err := filepath.EvalSymlinks(defaultFirmware())
	return err == nil && target == packagedFirmware
}

// tdxMetadata is the GUID e47a6535-984a-4798-865e-4685a7bf8ec2. The reset vector of OVMF for KVM has it since shortly after that platform
// lost its support for Xen, in 2021. OVMF for Xen is a separate build, which begins with an ELF header.
const tdxMetadata = "\x35\x65\x7a\xe4\x4a\x98\x98\x47\x86\x5e\x46\x85\xa7\xbf\x8e\xc2"

// lacksFirmware returns an error if a guest needs the toolstack's UEFI firmware, at a path, and that certainly cannot boot it.
func lacksFirmware(c xlcfg.Config, path string) error {
	if !c.UEFI() || c.Text("bios_path_override") != "" || path == "" {
		return nil
	}
	const remedy = "install the package holdfast-firmware"
	image, err := os.ReadFile(path)
	switch {
	case missing(path):
		return fmt.Errorf("its UEFI firmware %s does not exist; %s", path, remedy)
	case err != nil:
		return err
	case !bytes.HasPrefix(image, []byte("\x7fELF")) && bytes.Contains(image, []byte(tdxMetadata)):
		return fmt.Errorf("its UEFI firmware %s is built for KVM and does not support Xen; %s", path, remedy)
	}
	return nil
}
