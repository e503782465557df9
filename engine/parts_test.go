package engine_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestPartsAreAsDrawn: the picture in doc.go shows all parts of a VM and the only ways between them, and nobody but a part changes its fields.
func TestPartsAreAsDrawn(t *testing.T) {
	fset := token.NewFileSet()
	drawn := drawnParts(t, fset)
	files := packages(t, fset, "vm")["vm"]
	p := parts{t: t, fset: fset, drawn: drawn, used: map[string]bool{}, info: &types.Info{Selections: map[*ast.SelectorExpr]*types.Selection{}, Defs: map[*ast.Ident]types.Object{}}}
	conf := types.Config{Importer: compiled(t, fset)}
	pkg, err := conf.Check("holdfast/engine/vm", fset, files, p.info)
	require.NoError(t, err)

	var held []string
	for _, holder := range []string{"VM", "history"} {
		for field := range pkg.Scope().Lookup(holder).Type().Underlying().(*types.Struct).Fields() {
			if field.Name() == typeName(field.Type()) && !field.Embedded() {
				held = append(held, field.Name())
			}
		}
	}
	slices.Sort(held)
	require.Equal(t, slices.Sorted(maps.Keys(drawn)), held, "the parts in the picture, and those of VM")

	for _, f := range files {
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.Name != "New" {
				p.check(fn)
			}
		}
	}
	for from, ways := range drawn {
		for _, to := range ways {
			require.True(t, p.used[from+" ──► "+to], "the picture shows a way from %s to %s that nobody takes", from, to)
		}
	}
}

// drawnParts returns the parts in the picture, each with those that it may use.
func drawnParts(t *testing.T, fset *token.FileSet) map[string][]string {
	doc, err := parser.ParseFile(fset, "doc.go", nil, parser.ParseComments)
	require.NoError(t, err)
	drawn := map[string][]string{}
	for _, m := range regexp.MustCompile(`[├└]──► (\w+)(?: ──► ([\w, ]+?))?  `).FindAllStringSubmatch(doc.Doc.Text(), -1) {
		drawn[m[1]] = nil
		if m[2] != "" {
			drawn[m[1]] = strings.Split(m[2], ", ")
		}
	}
	require.NotEmpty(t, drawn)
	return drawn
}

type parts struct {
	t     *testing.T
	fset  *token.FileSet
	info  *types.Info
	drawn map[string][]string
	used  map[string]bool
}

// check finds what a function uses of parts that it has no way to, and what it changes of others.
func (p *parts) check(fn *ast.FuncDecl) {
	from := ""
	if fn.Recv != nil {
		from = typeName(p.info.Defs[fn.Recv.List[0].Names[0]].Type())
	}
	changed := func(e ast.Expr) {
		if s, ok := e.(*ast.SelectorExpr); ok {
			if to := p.owner(s); to != "" && to != from {
				p.t.Errorf("%v: %s changes %s of %s", p.fset.Position(e.Pos()), from, s.Sel.Name, to)
			}
		}
	}
	ast.Inspect(fn.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.AssignStmt:
			for _, e := range n.Lhs {
				changed(e)
			}
		case *ast.IncDecStmt:
			changed(n.X)
		case *ast.SelectorExpr:
			to := p.owner(n)
			if _, part := p.drawn[from]; !part || to == "" || to == from {
				return true
			}
			p.used[from+" ──► "+to] = true
			if !slices.Contains(p.drawn[from], to) {
				p.t.Errorf("%v: the picture in engine/doc.go shows no way from %s to %s", p.fset.Position(n.Pos()), from, to)
			}
		}
		return true
	})
}

// owner returns the part whose own field or method an expression selects, VM for the VM's, or "".
func (p *parts) owner(s *ast.SelectorExpr) string {
	selection := p.info.Selections[s]
	if selection == nil {
		return "" // of another package
	}
	name := typeName(selection.Recv())
	if len(selection.Index()) > 1 && !inHistoryOf(name, selection.Obj()) {
		return "" // of what all parts have in common
	}
	if _, part := p.drawn[name]; part || name == "VM" {
		return name
	}
	return ""
}

// inHistoryOf reports whether a field belongs to a part's share of the VM's history, such as instanceHistory.
func inHistoryOf(part string, field types.Object) bool {
	share := field.Pkg().Scope().Lookup(part + "History")
	if share == nil {
		return false
	}
	found, _, _ := types.LookupFieldOrMethod(share.Type(), true, field.Pkg(), field.Name())
	return found == field
}

func typeName(t types.Type) string {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	if named, ok := t.(*types.Named); ok {
		return named.Obj().Name()
	}
	return ""
}
