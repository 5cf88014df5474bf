// Package compat checks the promise to users: a build has what the user docs of the last release show, and
// reads what any release has written.
package compat

import (
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	// The imports make the test run again after a change in one of these packages.
	_ "github.com/shoal-kv/shoal"
	_ "github.com/shoal-kv/shoal/kv/engine"
	_ "github.com/shoal-kv/shoal/kv/engine/enginetest"
	_ "github.com/shoal-kv/shoal/kv/engine/memdb"
	_ "github.com/shoal-kv/shoal/kv/engine/pebbledb"
	_ "github.com/shoal-kv/shoal/kv/keys"
	_ "github.com/shoal-kv/shoal/kv/storage"
	_ "github.com/shoal-kv/shoal/local"
	_ "github.com/shoal-kv/shoal/raft"
	_ "github.com/shoal-kv/shoal/raft/node"
	_ "github.com/shoal-kv/shoal/replica"
	_ "github.com/shoal-kv/shoal/replica/boltstore"
	_ "github.com/shoal-kv/shoal/replica/filesnap"
	_ "github.com/shoal-kv/shoal/replica/replicatest"
	_ "github.com/shoal-kv/shoal/replica/storetest"
	_ "github.com/shoal-kv/shoal/shoaltest"
	_ "github.com/shoal-kv/shoal/spool"
	"github.com/shoal-kv/shoal/test/arch"
	"github.com/shoal-kv/shoal/test/compat/promise"
	_ "github.com/shoal-kv/shoal/tuple"
	_ "github.com/shoal-kv/shoal/watch"
)

// optionFunctions matches the functions of other packages that make the values of local.Options.
var optionFunctions = regexp.MustCompile(`^func (kv/node\.With\w+|kv/config\.(Default|NewTestConfig))\(`)

// A field of local.Options leads to types of other packages, and their fields to further ones. Each of these
// packages needs a decision, or one new field would promise all that is behind it.
var (
	// settingPackages have types that a program fills in. Their fields are promised.
	settingPackages = []string{
		"internal/encryption", "kv/config", "kv/node", "local", "log", "rpc", "scheduler/machine", "scheduler/schedule",
		"scheduler/server",
	}
	// opaquePackages have types that a program only passes on. They keep what the list has, and add nothing.
	opaquePackages = []string{
		"internal/keyrange", "proto/access", "proto/consistency", "proto/keyspace", "proto/registration", "proto/tag",
		"proto/usage",
	}
)

const packagesList = "promised/packages.txt"

// TestPromisedPackages compares the exported names of the promised packages, with their types, with those of
// the last release.
func TestPromisedPackages(t *testing.T) {
	listed, err := arch.List("../..", "./...")
	require.NoError(t, err)
	exports := map[string]string{}
	for _, p := range listed {
		exports[p.ImportPath] = p.Export
	}
	from := importer.ForCompiler(token.NewFileSet(), "gc",
		func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) })
	root, err := from.Import(arch.Module)
	require.NoError(t, err)
	have := exported(root)
	for _, path := range arch.Promised {
		pkg, err := from.Import(arch.Module + "/" + path)
		require.NoError(t, err)
		have = append(have, exported(pkg)...)
	}
	have = append(have, localOptions(t, from)...)
	promise.Identifier.Keep(t, packagesList, have)
}

// localOptions returns what a program needs to fill in local.Options: the types of its fields, and the
// functions that make their values.
func localOptions(t *testing.T, from types.Importer) (list []string) {
	load := func(path string) *types.Package {
		pkg, err := from.Import(arch.Module + "/" + path)
		require.NoError(t, err)
		return pkg
	}
	for _, entry := range slices.Concat(exported(load("kv/config")), exported(load("kv/node"))) {
		if optionFunctions.MatchString(entry) {
			list = append(list, entry)
		}
	}
	reached := map[*types.Named]bool{}
	reach(load("local").Scope().Lookup("Options").Type(), reached)
	released := promise.Entries(t, packagesList)
	for named := range reached { // order-free: the list is a set
		path := shortPath(named.Obj().Pkg())
		entries := settingEntries(load(path), named)
		if slices.Contains(opaquePackages, path) {
			entries = slices.DeleteFunc(entries, func(entry string) bool { return !slices.Contains(released, entry) })
		} else {
			require.Contains(t, settingPackages, path,
				"local.Options leads to %s: hide the field, or decide whether it promises the type", typeText(named))
		}
		list = append(list, entries...)
	}
	return list
}

// settingEntries returns a type with its fields and constants. Its methods serve only stores and schedulers.
func settingEntries(pkg *types.Package, named *types.Named) []string {
	list := slices.DeleteFunc(typeEntries(typeText(named), named), func(entry string) bool {
		return strings.HasPrefix(entry, "method ")
	})
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok && c.Exported() && types.Identical(c.Type(), named) {
			list = append(list, fmt.Sprintf("const %s.%s %s", shortPath(pkg), name, typeText(named)))
		}
	}
	return list
}

// reach adds the named types of this module that a value of type t can contain in exported fields.
func reach(t types.Type, reached map[*types.Named]bool) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if pkg := t.Obj().Pkg(); pkg != nil && strings.HasPrefix(pkg.Path(), arch.Module+"/") && !reached[t] {
			reached[t] = true
			reach(t.Underlying(), reached)
		}
	case *types.Struct:
		for f := range t.Fields() {
			if f.Exported() {
				reach(f.Type(), reached)
			}
		}
	case *types.Map:
		reach(t.Key(), reached)
		reach(t.Elem(), reached)
	case interface{ Elem() types.Type }:
		reach(t.Elem(), reached)
	}
}

// exported returns the exported names of a package and of its types.
func exported(pkg *types.Package) (list []string) {
	for _, name := range pkg.Scope().Names() {
		o := pkg.Scope().Lookup(name)
		if !o.Exported() {
			continue
		}
		full := shortPath(pkg) + "." + name
		switch o := o.(type) {
		case *types.Const:
			list = append(list, fmt.Sprintf("const %s %s", full, typeText(o.Type())))
		case *types.Var:
			list = append(list, fmt.Sprintf("var %s %s", full, typeText(o.Type())))
		case *types.Func:
			list = append(list, "func "+full+signatureText(o.Signature()))
		case *types.TypeName:
			if o.IsAlias() {
				list = append(list, fmt.Sprintf("type %s = %s", full, typeText(o.Type())))
				if named, ok := types.Unalias(o.Type()).(*types.Named); ok { // a release had it under the old name
					list = append(list, typeEntries(typeText(named), named)...)
				}
				continue
			}
			list = append(list, typeEntries(full, o.Type())...)
		}
	}
	return list
}

// typeEntries returns a type, its fields and its methods.
func typeEntries(full string, t types.Type) (list []string) {
	switch u := t.Underlying().(type) {
	case *types.Struct:
		list = append(list, fmt.Sprintf("type %s struct", full))
		for f := range u.Fields() {
			if f.Exported() {
				list = append(list, fmt.Sprintf("field %s.%s %s", full, f.Name(), typeText(f.Type())))
			}
		}
	case *types.Interface:
		list = append(list, fmt.Sprintf("type %s interface", full))
		for m := range u.Methods() {
			if m.Exported() {
				list = append(list, fmt.Sprintf("method %s.%s%s", full, m.Name(), signatureText(m.Signature())))
			}
		}
		return list
	default:
		list = append(list, fmt.Sprintf("type %s %s", full, typeText(u)))
	}
	byValue := types.NewMethodSet(t)
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if !m.Obj().Exported() {
			continue
		}
		receiver := "*" + full
		if byValue.Lookup(m.Obj().Pkg(), m.Obj().Name()) != nil {
			receiver = full
		}
		list = append(list, fmt.Sprintf("method (%s).%s%s", receiver, m.Obj().Name(),
			signatureText(m.Type().(*types.Signature))))
	}
	return list
}

func shortPath(pkg *types.Package) string {
	if pkg.Path() == arch.Module {
		return pkg.Name()
	}
	return strings.TrimPrefix(pkg.Path(), arch.Module+"/")
}

// signatureText omits the names of parameters, which may change.
func signatureText(s *types.Signature) string {
	list := func(of *types.Tuple, variadic bool) string {
		var all []string
		for v := range of.Variables() {
			all = append(all, typeText(v.Type()))
		}
		if variadic {
			last := &all[len(all)-1]
			*last = "..." + strings.TrimPrefix(*last, "[]")
		}
		return strings.Join(all, ", ")
	}
	text := "(" + list(s.Params(), s.Variadic()) + ")"
	switch s.Results().Len() {
	case 0:
		return text
	case 1:
		return text + " " + list(s.Results(), false)
	}
	return text + " (" + list(s.Results(), false) + ")"
}

// typeText returns a type with full names, and with aliases resolved.
func typeText(t types.Type) string {
	switch t := t.(type) {
	case *types.Alias:
		return typeText(types.Unalias(t))
	case *types.Pointer:
		return "*" + typeText(t.Elem())
	case *types.Slice:
		return "[]" + typeText(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), typeText(t.Elem()))
	case *types.Map:
		return "map[" + typeText(t.Key()) + "]" + typeText(t.Elem())
	case *types.Chan:
		return [...]string{"chan ", "chan<- ", "<-chan "}[t.Dir()] + typeText(t.Elem())
	case *types.Signature:
		return "func" + signatureText(t)
	case *types.Interface:
		if t.Empty() {
			return "any"
		}
	}
	return types.TypeString(t, shortPath)
}
