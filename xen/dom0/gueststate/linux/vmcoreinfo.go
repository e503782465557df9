package linux

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"holdfast/xen/hypervisor/state"
)

const (
	maxReleaseBytes = 64 // __NEW_UTS_LEN

	searchStepBytes = 128 * pageBytes
	// The bounds of the search, far above what a distribution's kernel needs.
	maxSearchBytes = 256 << 20
	maxPointers    = 1 << 15
	maxVMCoreInfos = 16

	// The direct map of physical memory lies in the upper half of the address space and starts at a multiple of this size.
	directMapAlignment = 1 << 30
)

// A vmcoreinfo is a page of KEY=VALUE lines (Documentation/admin-guide/kdump/vmcoreinfo.rst), not yet verified.
type vmcoreinfo struct {
	address uint64
	values  map[string]string
}

func parseVMCoreInfo(address uint64, page []byte) vmcoreinfo {
	text, _, _ := strings.Cut(string(page), "\x00")
	info := vmcoreinfo{address, map[string]string{}}
	for line := range strings.SplitSeq(text, "\n") {
		key, value, _ := strings.Cut(line, "=")
		info.values[key] = value
	}
	return info
}

// symbol returns the address in a SYMBOL line, or 0 if there is none.
func (v vmcoreinfo) symbol(name string) uint64 {
	address, err := strconv.ParseUint(v.values["SYMBOL("+name+")"], 16, 64)
	if err != nil {
		return 0
	}
	return address
}

var releasePattern = regexp.MustCompile(`^(\d{1,4})\.(\d{1,4})[ -~]*$`)

func parseRelease(release string) (major, minor int, err error) {
	match := releasePattern.FindStringSubmatch(release)
	if match == nil || len(release) > maxReleaseBytes {
		return 0, 0, fmt.Errorf("its kernel's VMCOREINFO has the malformed release %.64q", release)
	}
	major, _ = strconv.Atoi(match[1])
	minor, _ = strconv.Atoi(match[2])
	return major, minor, nil
}

// vmcoreinfos yields each page that looks like VMCOREINFO and that a word in the writable part of the image points to. If the search
// was incomplete, an error comes last.
func (img *image) vmcoreinfos() iter.Seq2[vmcoreinfo, error] {
	return func(yield func(vmcoreinfo, error) bool) {
		s := search{img: img, seen: map[uint64]bool{}}
		var searched, found uint64
		for step := range img.searchSteps() {
			for _, info := range s.follow(s.pointers(step)) {
				if found++; found > maxVMCoreInfos || !yield(info, nil) {
					return
				}
			}
			if searched += step.End - step.Start; searched >= maxSearchBytes || len(s.seen) >= maxPointers {
				s.err = errors.New("the kernel has too much data")
				break
			}
		}
		if s.err != nil {
			yield(vmcoreinfo{}, fmt.Errorf("its VMCOREINFO was not found: %w", s.err))
		}
	}
}

// searchSteps divides the writable part of the image, from its end, because the pointer is in .bss.
func (img *image) searchSteps() iter.Seq[Range] {
	return func(yield func(Range) bool) {
		for _, r := range slices.Backward(img.writable) {
			for end := r.End; end > r.Start; end -= searchStepBytes {
				if !yield(Range{max(r.Start, end-searchStepBytes), end}) {
					return
				}
			}
		}
	}
}

type search struct {
	img  *image
	seen map[uint64]bool // the pointers met so far
	err  error           // why a part of the image was left out
}

// pointers returns the new words in a range that may point to the start of a page in the direct map.
func (s *search) pointers(r Range) []uint64 {
	var pointers []uint64
	s.img.prefetch(r.Start, r.End)
	for at := r.Start; at < r.End; at += pageBytes {
		page, err := s.img.page(at)
		if err != nil {
			// The balloon driver may have returned a freed page of the image to the hypervisor.
			s.err = cmp.Or(s.err, err)
			continue
		}
		for ; len(page) >= 8; page = page[8:] {
			word := le.Uint64(page)
			if word>>56 == 0xff && word%pageBytes == 0 && word < imageAreaStart && !s.seen[word] && len(s.seen) < maxPointers {
				s.seen[word] = true
				pointers = append(pointers, word)
			}
		}
	}
	return pointers
}

// follow returns the pages behind the pointers that begin as VMCOREINFO does. Most words are no such pointer, so errors are normal.
func (s *search) follow(pointers []uint64) []vmcoreinfo {
	var infos []vmcoreinfo
	for batch := range slices.Chunk(pointers, maxPrefetchFrames) {
		var addresses []uint64
		var frames []state.Frame
		for _, pointer := range batch {
			if physical, err := s.img.space.Physical(pointer); err == nil && (pointer-physical)%directMapAlignment == 0 {
				addresses, frames = append(addresses, pointer), append(frames, state.Frame(physical/pageBytes))
			}
		}
		prefetch(s.img.space.data, frames)
		for i, frame := range frames {
			page, err := readPage(s.img.space.data, uint64(frame)*pageBytes)
			if err == nil && bytes.HasPrefix(page, []byte("OSRELEASE=")) && len(infos) < maxVMCoreInfos {
				infos = append(infos, parseVMCoreInfo(addresses[i], page))
			}
		}
	}
	return infos
}
