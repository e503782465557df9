package disk

import (
	"fmt"
	"os"
)

// Released returns the folder in which Release would now leave the disks that Holdfast made.
func (p Place) Released() string {
	to := p.Folder + ".released"
	for n := 2; ; n++ {
		if _, err := os.Lstat(to); err != nil {
			return to
		}
		to = fmt.Sprintf("%s.released-%d", p.Folder, n)
	}
}
