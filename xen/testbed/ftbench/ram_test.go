package ftbench

import (
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"

	"golang.org/x/sys/unix"

	"holdfast/xen/hypervisor/state"
)

// ram is memory outside Go's heap, like a guest's. It is resident from the start, so it costs no page faults during a measurement.
type ram []byte

func newRAM(pages int) (ram, error) {
	return unix.Mmap(-1, 0, pages*state.PageBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|unix.MAP_POPULATE)
}

func (r ram) pages() int { return len(r) / state.PageBytes }

func (r ram) page(i int) []byte { return r[i*state.PageBytes:][:state.PageBytes] }

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func checksum(data []byte) uint32 { return crc32.Checksum(data, castagnoli) }

// randomize fills data with incompressible bytes. Its length is a multiple of 8.
func randomize(data []byte, random *rand.PCG) {
	for ; len(data) > 0; data = data[8:] {
		binary.LittleEndian.PutUint64(data, random.Uint64())
	}
}

// newImages returns two random memory images. In each page they differ in one run of changed bytes, at a random place.
func newImages(pages, changed int, seed uint64) (images [2]ram, err error) {
	for i := range images {
		if images[i], err = newRAM(pages); err != nil {
			return images, err
		}
	}
	random := rand.NewPCG(seed, 0)
	randomize(images[0], random)
	copy(images[1], images[0])
	for i := range pages {
		at := int(random.Uint64()%uint64(state.PageBytes/changed)) * changed
		randomize(images[1].page(i)[at:][:changed], random)
	}
	return images, nil
}
