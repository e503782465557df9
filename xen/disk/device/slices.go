package device

// slice is the most that the kernel gets in one call. Recent kernels cache a write in one unit of its size, and ext4 goes through all blocks of a unit for each
// later write to it. So a large write would slow all small ones that follow it there. Smaller slices slow the large write itself.
const slice = 256 << 10

// writeSlices writes one slice after the other. They end at multiples of their size, so that none splits a block.
func (f *file) writeSlices(b []byte, at int64) (done int, err error) {
	for done < len(b) && err == nil {
		var n int
		next := at + int64(done)
		n, err = f.File.WriteAt(b[done:min(len(b), done+int(slice-next%slice))], next)
		done += n
	}
	return done, err
}
