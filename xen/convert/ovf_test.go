package convert

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/convert/exporttest"
)

// described returns the VM of exporttest.Descriptor after some replacements. Its system disk has 512 bytes.
func described(t *testing.T, pairs ...string) VM {
	s, err := Open(t.Context(), []string{Stdin}, "", bytes.NewReader(exporttest.Tar(t, replace(exporttest.Descriptor(512), pairs...))))
	require.NoError(t, err)
	return s.VM
}

const endOfHardware = "</VirtualHardwareSection>"

func TestOVFOrderOfDisks(t *testing.T) {
	const system, blank = "<r:AddressOnParent>0</r:AddressOnParent>", "<r:AddressOnParent>1</r:AddressOnParent>"
	controller := func(id string, address int) string {
		return fmt.Sprintf("<Item><r:ResourceType>6</r:ResourceType><r:InstanceID>%s</r:InstanceID><r:Address>%d</r:Address></Item>", id, address)
	}
	vm := described(t, system, "<r:Parent>first</r:Parent>", blank, "<r:Parent>second</r:Parent>",
		endOfHardware, controller("second", 1)+controller("first", 0)+endOfHardware)
	require.Equal(t, []Disk{{"xvda", 512}, {"xvdb", 1 << 20}}, vm.Disks, "controllers go by their address")

	vm = described(t, blank, blank+"<r:InstanceID>22</r:InstanceID>",
		endOfHardware, endOfHardware+`<vmw:BootOrderSection vmw:type="cdrom"/><vmw:BootOrderSection vmw:instanceId="22" vmw:type="disk"/>`)
	require.Equal(t, []Disk{{"xvda", 1 << 20}, {"xvdb", 512}}, vm.Disks, "the boot disk comes first")
	require.Contains(t, vm.Warnings[0], "booted from its disk number 2")

	vm = described(t, "17</r:ResourceType>"+blank, "20</r:ResourceType>")
	require.Contains(t, vm.Warnings[0], "has 2 disks, of which the VM uses 1")
}

func TestOVFNICs(t *testing.T) {
	const address = "<r:Address>" + exporttest.MAC + "</r:Address>"
	vm := described(t, address, "<r:AutomaticAllocation>false</r:AutomaticAllocation>")
	require.Equal(t, []NIC{{Network: "Office", Unplugged: true}}, vm.NICs)

	vm = described(t, address, "", endOfHardware, endOfHardware+`<Machine><Hardware><Network>
		<Adapter slot="0" enabled="false" MACAddress="080027000001"/><Adapter slot="1" enabled="true" MACAddress="0800275A11C3"/>
		</Network></Hardware></Machine>`)
	require.Equal(t, []NIC{{MAC: "08:00:27:5a:11:c3", Network: "Office"}}, vm.NICs)
}

func TestOVFWithTooManyNICs(t *testing.T) {
	const nic = "<Item><r:ResourceType>10</r:ResourceType></Item>"
	require.Len(t, described(t, endOfHardware, strings.Repeat(nic, 63)+endOfHardware).NICs, 64)
	_, err := piped(t, exporttest.Tar(t, replace(exporttest.Descriptor(512), endOfHardware, strings.Repeat(nic, 64)+endOfHardware)))
	require.ErrorContains(t, err, "the VM has 65 NICs, and the limit is 64")
}

func TestOVFCapacityFromAProperty(t *testing.T) {
	for reference, class := range map[string]string{"${size}": "", "${org.example.size}": "org.example"} {
		vm := described(t, `capacity="1"`, `capacity="`+reference+`"`, endOfHardware,
			endOfHardware+`<ProductSection ovf:class="`+class+`"><Property ovf:key="size" ovf:value="3"/></ProductSection>`)
		require.Equal(t, Disk{"xvdb", 3 << 20}, vm.Disks[1])
	}
}

func TestNestedCollectionsAreNotCopiedAtEachLevel(t *testing.T) {
	const depth, systems = 1000, 2000
	nested := strings.Repeat("<VirtualSystemCollection>", depth) + strings.Repeat("<VirtualSystem/>", systems) +
		strings.Repeat("</VirtualSystemCollection>", depth)
	archive := exporttest.Tar(t, replace(exporttest.Descriptor(512), "</Envelope>", nested+"</Envelope>"))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := piped(t, archive)
	runtime.ReadMemStats(&after)
	require.ErrorContains(t, err, "has 2001 VMs")
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(32<<20))
}
