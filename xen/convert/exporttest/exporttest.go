// Package exporttest writes exported VMs for tests, also damaged ones. It has no state, and shares no code with their reader.
package exporttest

import (
	"archive/tar"
	"bytes"
	"crypto/sha1"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"strings"
	"testing"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"
)

// The identity of the VM in Metadata and Descriptor.
const (
	MAC  = "5e:11:22:33:44:55"
	UUID = "6f1c2a34-0b5d-4e6f-8a7b-9c0d1e2f3a4b"
)

// Disk returns a disk with a MiB for each letter of a pattern: random data for x, and zeros for any other.
func Disk(pattern string) []byte {
	disk, random := make([]byte, len(pattern)<<20), rand.NewChaCha8(sha256.Sum256([]byte(pattern)))
	for i, letter := range pattern {
		if letter == 'x' {
			_, _ = random.Read(disk[i<<20 : (i+1)<<20]) // it never fails
		}
	}
	return disk
}

// Member is a member of a tar archive.
type Member struct {
	Name    string
	Content []byte
	Type    byte // 0: a regular file
}

// Tar returns an archive.
func Tar(t testing.TB, members ...Member) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, m := range members {
		require.NoError(t, w.WriteHeader(&tar.Header{Name: m.Name, Size: int64(len(m.Content)), Typeflag: m.Type, Mode: 0o600}))
		_, err := w.Write(m.Content)
		require.NoError(t, err)
	}
	require.NoError(t, w.Close())
	return archive.Bytes()
}

// Struct returns a struct of XML-RPC from pairs of a name and a value.
func Struct(pairs ...string) string {
	text := "<struct>"
	for i := 0; i < len(pairs); i += 2 {
		text += "<member><name>" + pairs[i] + "</name><value>" + pairs[i+1] + "</value></member>"
	}
	return text + "</struct>"
}

// Object returns an object of ova.xml, with pairs of a field and its value.
func Object(class, id string, fields ...string) string {
	return "<value>" + Struct("class", class, "id", id, "snapshot", Struct(fields...)) + "</value>"
}

// Metadata returns the ova.xml of the VM "Mail (old)", with 64 MiB, 2 vCPUs, a NIC, a CD drive, and disks in the folders Ref:10, Ref:11
// and so on. The pairs in fields take precedence over those of the VM.
func Metadata(sizes []int, fields []string, objects ...string) Member {
	objects = append(objects,
		Object("VM", "Ref:1", append(fields, "name_label", "Mail (old)", "uuid", UUID, "is_a_snapshot", "<boolean>0</boolean>",
			"memory_static_max", "67108864", "VCPUs_at_startup", "<string>2</string>", "HVM_boot_policy", "BIOS order")...),
		Object("VIF", "Ref:2", "VM", "Ref:1", "device", "0", "MAC", strings.ToUpper(MAC), "network", "Ref:3"),
		Object("network", "Ref:3", "name_label", "Network 0"),
		Object("VBD", "Ref:4", "VM", "Ref:1", "userdevice", "3", "type", "CD", "VDI", "OpaqueRef:NULL", "empty", "<boolean>1</boolean>"))
	for i := len(sizes) - 1; i >= 0; i-- { // the order in the file means nothing
		vdi := fmt.Sprint("Ref:", 10+i)
		objects = append(objects, Object("VDI", vdi, "virtual_size", fmt.Sprint(sizes[i])),
			Object("VBD", vdi+"0", "VM", "Ref:1", "userdevice", fmt.Sprint(i), "type", "Disk", "VDI", vdi))
	}
	content := "<value>" + Struct("objects", "<array><data>"+strings.Join(objects, "")+"</data></array>") + "</value>"
	return Member{Name: "ova.xml", Content: []byte(content)}
}

// Chunk returns a chunk of an XVA and its checksum: XXH64, or SHA-1 as older releases write it.
func Chunk(folder string, number int, data []byte, old bool) []Member {
	name := fmt.Sprintf("%s/%08d", folder, number)
	if old {
		return []Member{{Name: name, Content: data}, {Name: name + ".checksum", Content: fmt.Appendf(nil, "%x", sha1.Sum(data))}}
	}
	return []Member{{Name: name, Content: data}, {Name: name + ".xxhash", Content: fmt.Appendf(nil, "%016X", xxhash.Sum64(data))}}
}

// XVA returns the members of an XVA with some disks.
func XVA(disks ...[]byte) []Member {
	members, sizes := []Member{{}}, []int{}
	for i, disk := range disks {
		sizes = append(sizes, len(disk))
		for at := 0; at < len(disk); at += 1 << 20 {
			end := min(at+1<<20, len(disk))
			if at == 0 || end == len(disk) || bytes.Count(disk[at:end], []byte{0}) < end-at {
				members = append(members, Chunk(fmt.Sprint("Ref:", 10+i), at>>20, disk[at:end], false)...)
			}
		}
	}
	members[0] = Metadata(sizes, nil)
	return members
}

// Descriptor returns mail.ovf, for a VM like that of Metadata. Its first disk is disk.vmdk, and its second one is blank and has 1 MiB.
func Descriptor(size int) Member {
	return Member{Name: "mail.ovf", Content: fmt.Appendf(nil, `<?xml version="1.0" encoding="UTF-8"?>
<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1" xmlns:r="urn:rasd" xmlns:vmw="urn:vmw">
 <References><File ovf:id="f1" ovf:href="disk.vmdk"/></References>
 <DiskSection>
  <Disk ovf:diskId="blank" ovf:capacity="1" ovf:capacityAllocationUnits="byte * 2^20"/>
  <Disk ovf:diskId="system" ovf:fileRef="f1" ovf:capacity="%d" ovf:format="vmdk.html#streamOptimized"/>
 </DiskSection>
 <VirtualSystem ovf:id="vm">
  <Name>Mail (old)</Name>
  <OperatingSystemSection ovf:id="96" vmw:osType="debian12_64Guest"/>
  <VirtualHardwareSection>
   <Item><r:ResourceType>3</r:ResourceType><r:VirtualQuantity>2</r:VirtualQuantity></Item>
   <Item><r:ResourceType>4</r:ResourceType><r:VirtualQuantity>64</r:VirtualQuantity><r:AllocationUnits>MegaBytes</r:AllocationUnits></Item>
   <Item ovf:configuration="large"><r:ResourceType>4</r:ResourceType><r:VirtualQuantity>4096</r:VirtualQuantity></Item>
   <Item><r:ResourceType>17</r:ResourceType><r:AddressOnParent>1</r:AddressOnParent><r:HostResource>ovf:/disk/blank</r:HostResource></Item>
   <Item><r:ResourceType>17</r:ResourceType><r:AddressOnParent>0</r:AddressOnParent><r:HostResource>ovf:/disk/system</r:HostResource></Item>
   <Item><r:ResourceType>10</r:ResourceType><r:ResourceSubType>VmxNet3</r:ResourceSubType><r:Address>%s</r:Address><r:Connection>Office</r:Connection></Item>
   <vmw:Config vmw:key="firmware" vmw:value="bios"/>
  </VirtualHardwareSection>
 </VirtualSystem>
</Envelope>`, size, MAC)}
}

// Manifest returns mail.mf for some files.
func Manifest(files ...Member) Member {
	m := Member{Name: "mail.mf"}
	for _, f := range files {
		m.Content = fmt.Appendf(m.Content, "SHA256(%s)= %x\r\n", f.Name, sha256.Sum256(f.Content))
	}
	return m
}

// Run runs a program in a folder. It skips the test if the program is not installed.
func Run(t testing.TB, folder, program string, args ...string) {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skipf("%s is not installed: run \"make import-deps\"", program)
	}
	cmd := exec.Command(program, args...)
	cmd.Dir = folder
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s %v: %s", program, args, out)
}
