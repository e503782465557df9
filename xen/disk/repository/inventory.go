package repository

import (
	"context"
	"strings"
)

// shortRef stands for a ref in sets, which have millions of them.
type shortRef struct {
	generation uint32
	hash       [12]byte
}

func (r ref) short() shortRef { return shortRef{r.Generation, [12]byte(r.Hash[:])} }

// inventory is which pages and pieces a series has.
type inventory struct{ stored, damaged map[shortRef]bool }

// has reports whether an object is there, and not known to be damaged.
func (inv inventory) has(r ref) bool {
	return r.isZeros() || inv.stored[r.short()] && !inv.damaged[r.short()]
}

func (inv inventory) hasPiece(p piece) bool { return inv.has(p.Base) && inv.has(p.Patch) }

func (r *Repository) takeInventory(ctx context.Context, s Series) (inventory, error) {
	inv := inventory{map[shortRef]bool{}, map[shortRef]bool{}}
	if err := r.listRefs(ctx, s.piecesFolder(), func(found ref) { inv.stored[found.short()] = true }); err != nil {
		return inv, err
	}
	return inv, r.listRefs(ctx, s.damagedFolder(), func(found ref) { inv.damaged[found.short()] = true })
}

// listRefs ignores whatever else is in the folder.
func (r *Repository) listRefs(ctx context.Context, folder string, visit func(ref)) error {
	return r.Store.List(ctx, folder, func(name string) {
		var found ref
		if found.UnmarshalText([]byte(strings.TrimPrefix(name, folder+"/"))) == nil {
			visit(found)
		}
	})
}
