package linuxtest

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

type symbol struct {
	text    string // the type letter and the name
	address uint64
}

// Symbol declares a symbol at any address, with a type letter as nm prints it.
func (g *Guest) Symbol(name string, letter byte, address uint64) {
	if !g.options.NoVariables || letter == 'T' || letter == 't' {
		g.symbols = append(g.symbols, symbol{string(letter) + name, address})
	}
}

// longTokens are the tokens from 128 on; the others stand for their ASCII character. As in a real table, some span the type letter
// or a dot.
var longTokens = []string{"Ten", "T_", "Din", "_data", "init", "clock", "d.c", ".isra", "read"}

func compress(text string) (tokens []byte) {
	for text != "" {
		if i := slices.IndexFunc(longTokens, func(t string) bool { return strings.HasPrefix(text, t) }); i >= 0 {
			tokens, text = append(tokens, byte(128+i)), text[len(longTokens[i]):]
		} else {
			tokens, text = append(tokens, text[0]), text[1:]
		}
	}
	return tokens
}

func tokenTable() (table, index []byte) {
	for i := range 256 {
		index = le.AppendUint16(index, uint16(len(table)))
		if 0 < i && i < 128 {
			table = append(table, byte(i))
		} else if 128 <= i && i < 128+len(longTokens) {
			table = append(table, longTokens[i-128]...)
		}
		table = append(table, 0)
	}
	return table, index
}

// writeKallsyms returns the lines of VMCOREINFO that name the tables.
func (g *Guest) writeKallsyms() (lines string) {
	const base uint64 = imageBase + textStart
	slices.SortStableFunc(g.symbols, func(a, b symbol) int { return cmp.Compare(a.address, b.address) })
	var names []byte
	for _, s := range g.symbols {
		tokens := compress(s.text)
		if n := len(tokens); n < 128 {
			names = append(names, byte(n))
		} else {
			names = append(names, byte(n)|128, byte(n>>7))
		}
		names = append(names, tokens...)
	}
	write := func(name string, content []byte) uint64 {
		address := g.constant(content)
		lines += fmt.Sprintf("SYMBOL(kallsyms_%s)=%x\n", name, address)
		return address
	}
	table, index := tokenTable()
	write("num_syms", le.AppendUint32(nil, uint32(len(g.symbols))))
	write("names", names)
	write("token_table", table)
	write("token_index", index)
	offsets := write("offsets", make([]byte, 4*len(g.symbols)))
	for i, s := range g.symbols {
		switch at := offsets + 4*uint64(i); {
		case g.options.Offsets == SelfRelative:
			g.PutUint32(at, uint32(s.address-at))
		case g.options.Offsets == BaseRelative:
			g.PutUint32(at, uint32(s.address-base))
		case s.address < base:
			g.PutUint32(at, uint32(s.address))
		default:
			g.PutUint32(at, uint32(base-s.address-1))
		}
	}
	if g.options.Offsets != SelfRelative {
		write("relative_base", le.AppendUint64(nil, base))
	}
	return lines
}
