package linux

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strings"
)

const (
	// A distribution's kernel has about 200,000 symbols in 3 MiB.
	maxSymbols    = 1 << 21
	maxNamesBytes = 32 << 20
	maxTokenBytes = 512 // KSYM_NAME_LEN
)

// Range is the addresses from Start up to, but not including, End.
type Range struct{ Start, End uint64 }

// kallsyms is the kernel's symbol table, sorted by address (scripts/kallsyms.c). The text of a symbol is a type letter, as nm
// prints it, and the name. It is stored as a length and a series of one-byte tokens, each of which stands for a string.
//
// Names stay compressed, since few are ever asked for. A lookup compares only those that have the right checksum.
type kallsyms struct {
	tokens    [256]string
	names     []byte
	starts    []uint32 // where each symbol begins in names
	checksums []uint32 // of each name's stem
	addresses []uint64
}

func readKallsyms(img *image, info vmcoreinfo) (*kallsyms, error) {
	var err error
	read := func(name string, size uint64) (table []byte) {
		if err == nil {
			table, err = img.constant(name, info.symbol(name), size)
		}
		return table
	}
	if info.symbol("kallsyms_names") == 0 {
		return nil, errNoKallsyms
	}
	number, index := read("kallsyms_num_syms", 4), read("kallsyms_token_index", 2*256)
	if err != nil {
		return nil, err
	}
	// No table records its size, and their order differs between releases, but these three always come in this order.
	namesBytes := info.symbol("kallsyms_token_table") - info.symbol("kallsyms_names")
	tokensBytes := info.symbol("kallsyms_token_index") - info.symbol("kallsyms_token_table")
	count := uint64(le.Uint32(number))
	if count > maxSymbols || namesBytes > maxNamesBytes || tokensBytes > 256*maxTokenBytes {
		return nil, fmt.Errorf("its kernel's kallsyms is too large: %d symbols, %d bytes of names and %d of tokens",
			count, namesBytes, tokensBytes)
	}
	tokens, offsets := read("kallsyms_token_table", tokensBytes), read("kallsyms_offsets", 4*count)
	s := &kallsyms{names: read("kallsyms_names", namesBytes)}
	if info.symbol("kallsyms_relative_base") == 0 {
		s.addresses = selfRelativeAddresses(offsets, info.symbol("kallsyms_offsets"))
	} else if base := read("kallsyms_relative_base", 8); err == nil {
		s.addresses = baseRelativeAddresses(offsets, le.Uint64(base))
	}
	if err != nil {
		return nil, err
	}
	if !slices.IsSorted(s.addresses) {
		return nil, errors.New("its kernel's kallsyms is malformed: its addresses are out of order")
	}
	if err := cmp.Or(s.parseTokens(string(tokens), index), s.indexNames(count)); err != nil {
		return nil, fmt.Errorf("its kernel's kallsyms is malformed: %w", err)
	}
	return s, nil
}

func (s *kallsyms) parseTokens(table string, index []byte) error {
	for i := range s.tokens {
		start := min(int(le.Uint16(index[2*i:])), len(table))
		token, _, ended := strings.Cut(table[start:], "\x00")
		if !ended || len(token) > maxTokenBytes {
			return fmt.Errorf("token %d does not end", i)
		}
		s.tokens[i] = token
	}
	return nil
}

// selfRelativeAddresses decodes the offsets since Linux 7.0. Each is signed, and counts from its own place in the table.
func selfRelativeAddresses(offsets []byte, table uint64) []uint64 {
	addresses := make([]uint64, len(offsets)/4)
	for i := range addresses {
		addresses[i] = table + uint64(4*i) + uint64(int32(le.Uint32(offsets[4*i:])))
	}
	return addresses
}

// baseRelativeAddresses decodes the offsets of Linux 6. With CONFIG_KALLSYMS_ABSOLUTE_PERCPU, which older SMP kernels have, negative ones
// count from the base and the others are absolute. Without it all count from the base, and an image is too small for a negative one.
func baseRelativeAddresses(offsets []byte, base uint64) []uint64 {
	addresses := make([]uint64, len(offsets)/4)
	absolutePerCPU := len(offsets) > 0 && int32(le.Uint32(offsets[len(offsets)-4:])) < 0
	for i := range addresses {
		switch offset := int32(le.Uint32(offsets[4*i:])); {
		case !absolutePerCPU:
			addresses[i] = base + uint64(uint32(offset))
		case offset < 0:
			addresses[i] = base + uint64(-1-offset)
		default:
			addresses[i] = uint64(offset)
		}
	}
	return addresses
}

// checksum adds up a name's stem, which is the part before the first dot. The sum of a name is the sum of its tokens' sums.
func checksum(name string) (sum uint32, dotted bool) {
	stem, _, dotted := strings.Cut(name, ".")
	for _, c := range []byte(stem) {
		sum += uint32(c) * uint32(c) * uint32(c)
	}
	return sum, dotted
}

func (s *kallsyms) indexNames(count uint64) error {
	var sums, firstSums [256]uint32
	var dotted [256]bool
	for i, token := range s.tokens {
		sums[i], dotted[i] = checksum(token)
		firstSums[i], _ = checksum(token[min(1, len(token)):]) // without the type letter
	}
	s.starts, s.checksums = make([]uint32, count), make([]uint32, count)
	var at uint32
	for i := range s.starts {
		tokens, next := s.entry(at)
		if len(tokens) == 0 || s.tokens[tokens[0]] == "" {
			return fmt.Errorf("symbol %d has no name", i)
		}
		sum := firstSums[tokens[0]]
		for j := 1; j < len(tokens) && !dotted[tokens[j-1]]; j++ {
			sum += sums[tokens[j]]
		}
		s.starts[i], s.checksums[i], at = at, sum, next
	}
	return nil
}

// entry returns the tokens of the symbol at an offset in names, or none if it does not fit, and the offset of the next symbol.
func (s *kallsyms) entry(at uint32) (tokens []byte, next uint32) {
	rest := s.names[at:]
	if len(rest) < 2 {
		return nil, at
	}
	header, length := 1, int(rest[0])
	if length >= 0x80 {
		header, length = 2, length&0x7f|int(rest[1])<<7
	}
	if header+length > len(rest) {
		return nil, at
	}
	return rest[header : header+length], at + uint32(header+length)
}

// find yields the address and type letter of each symbol with a name, or optionally with that name, a dot and anything.
func (s *kallsyms) find(name string, suffixes bool) iter.Seq2[uint64, byte] {
	return func(yield func(uint64, byte) bool) {
		want, _ := checksum(name)
		for i, sum := range s.checksums {
			if sum != want {
				continue
			}
			tokens, _ := s.entry(s.starts[i])
			if s.matches(tokens, name, suffixes) && !yield(s.addresses[i], s.tokens[tokens[0]][0]) {
				return
			}
		}
	}
}

func (s *kallsyms) matches(tokens []byte, name string, suffixes bool) bool {
	for i, token := range tokens {
		text := s.tokens[token]
		if i == 0 {
			text = text[1:]
		}
		if len(text) > len(name) {
			return suffixes && strings.HasPrefix(text, name) && text[len(name)] == '.'
		}
		var ok bool
		if name, ok = strings.CutPrefix(name, text); !ok {
			return false
		}
	}
	return name == ""
}

// Symbols returns the addresses of all symbols with a name, ascending. That of a per-CPU variable is valid only after adding
// a CPU's entry of __per_cpu_offset, modulo 2⁶⁴.
func (k *Kernel) Symbols(name string) []uint64 {
	var addresses []uint64
	for address := range k.symbols.find(name, false) {
		addresses = append(addresses, address)
	}
	return slices.Compact(addresses)
}

// Symbol is like Symbols for a name that must have exactly one address.
func (k *Kernel) Symbol(name string) (uint64, error) {
	switch addresses := k.Symbols(name); len(addresses) {
	case 0:
		return 0, fmt.Errorf("its kernel has no symbol %s", name)
	case 1:
		return addresses[0], nil
	default:
		return 0, fmt.Errorf("its kernel has %d symbols named %s", len(addresses), name)
	}
}

// Function returns the code of all functions with a name, ascending, with the parts and variants that the compiler made of them
// (name.cold, name.isra.0). Each range ends at the next symbol. Code that was inlined into other functions is not found.
func (k *Kernel) Function(name string) []Range {
	var ranges []Range
	all := k.symbols.addresses
	for start, letter := range k.symbols.find(name, true) {
		next := sort.Search(len(all), func(i int) bool { return all[i] > start })
		if strings.IndexByte("tTwW", letter) >= 0 && next < len(all) {
			ranges = append(ranges, Range{start, all[next]})
		}
	}
	return slices.Compact(ranges)
}
