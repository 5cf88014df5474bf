package arch

import (
	"fmt"
	"go/types"
	"regexp"
	"strings"
)

// libraries are the packages for other programs whose exported names must not show how they are built.
var libraries = []string{"replica", "replica/boltstore", "replica/filesnap", "replica/replicatest", "replica/storetest"}

// inner matches what belongs to the store beneath them.
var inner = regexp.MustCompile(`kvproto|(?i:region)|shoal/kv/`)

// ownEngine is the exception: a program may pass its own engine to a host.
const ownEngine = "Data " + Module + "/kv/engine.Engine;"

// CheckSurface reports the exported names of a library that mention kvproto or regions.
func CheckSurface(p *Package) (bad []Violation) {
	path, _ := inModule(p.Path)
	for _, library := range libraries {
		if path != library {
			continue
		}
		for ident, obj := range p.Info.Defs { // order-free: the violations are only listed
			if obj == nil || !obj.Exported() || !visible(obj) {
				continue
			}
			if text := obj.Name() + " " + surface(obj); inner.MatchString(strings.ReplaceAll(text, ownEngine, "")) {
				bad = append(bad, Violation{p.at(ident), fmt.Sprintf("%s shows users of the library what is beneath it: %s", obj.Name(), text)})
			}
		}
	}
	return bad
}

// visible reports whether users can reach an exported name: it belongs to the package, or to an exported
// type.
func visible(obj types.Object) bool {
	if obj.Parent() == obj.Pkg().Scope() {
		return true
	}
	if f, ok := obj.(*types.Func); ok {
		recv := f.Signature().Recv()
		if recv == nil {
			return false
		}
		of := recv.Type()
		if ptr, ok := of.(*types.Pointer); ok {
			of = ptr.Elem()
		}
		named, ok := of.(*types.Named)
		return ok && named.Obj().Exported()
	}
	return false
}

// surface returns the type of an exported name. Of a struct, only the exported fields count.
func surface(obj types.Object) (text string) {
	if _, ok := obj.(*types.TypeName); !ok {
		return obj.Type().String()
	}
	s, ok := obj.Type().Underlying().(*types.Struct)
	if !ok {
		return obj.Type().Underlying().String()
	}
	for field := range s.Fields() {
		if field.Exported() {
			text += field.Name() + " " + field.Type().String() + "; "
		}
	}
	return text
}
