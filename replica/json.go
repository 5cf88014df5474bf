package replica

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"sync"

	"github.com/pingcap/errors"
)

// JSON makes a small value a StateMachine whose snapshot is the value as JSON. value must be a pointer.
//
// Each snapshot is decoded again and compared with the value. If they differ, the snapshot fails with the
// name of the field, and the group keeps its commands instead. That is so for an unexported field that is not
// zero, a string that is not UTF-8, and an int in a field of the type any. Give a field that is no part of
// the state the tag `json:"-"`; a restore sets it to zero. A type with its own UnmarshalJSON or UnmarshalText
// is compared by its JSON. Two pointers to one value come back as two values.
//
// The machine is a ComparableMachine. But Group.Compare cannot compare a value that contains a type with its
// own UnmarshalJSON or UnmarshalText, unless this is time.Time, a number, a string or bytes. It compares the
// Go names of fields too, so hosts differ while only some run a program that has renamed one.
func JSON(value interface{ Apply(Entry) []byte }) StateMachine {
	v := reflect.ValueOf(value)
	if v.Kind() != reflect.Pointer || v.IsNil() {
		panic(fmt.Sprintf("replica.JSON needs a pointer to a value, not %T", value))
	}
	return &jsonMachine{value, v.Elem()}
}

type jsonMachine struct {
	value interface{ Apply(Entry) []byte }
	state reflect.Value
}

func (m *jsonMachine) Apply(e Entry) []byte { return m.value.Apply(e) }

func (m *jsonMachine) Snapshot() (func(io.Writer) error, error) {
	text, _, err := m.roundTrip()
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error { _, err := w.Write(text); return err }, nil
}

// roundTrip returns the value as JSON and the decoded copy, or an error if the copy differs from the value.
func (m *jsonMachine) roundTrip() ([]byte, reflect.Value, error) {
	text, err := json.Marshal(m.value)
	back := reflect.New(m.state.Type())
	if err == nil {
		err = json.Unmarshal(text, back.Interface())
	}
	if err != nil {
		return nil, back, errors.Annotatef(err, "%T has no snapshot", m.value)
	}
	if l := compare(m.state, back.Elem()); l != nil {
		return nil, back, errors.Errorf("%T has no snapshot, because JSON does not restore %s%s: %s", m.value,
			m.state.Type().Name(), l.path, l.reason)
	}
	return text, back.Elem(), nil
}

// Restore decodes into an empty value, because json.Unmarshal adds to the maps that it finds.
func (m *jsonMachine) Restore(r io.Reader) error {
	text, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m.state.SetZero()
	return json.Unmarshal(text, m.value)
}

// loss is a part of a value that differs from its decoded copy.
type loss struct{ path, reason string }

func (l *loss) within(format string, step any) *loss {
	l.path = fmt.Sprintf(format, step) + l.path
	return l
}

func lostUnless(same bool, reason string) *loss {
	if same {
		return nil
	}
	return &loss{reason: reason}
}

const changed = "it comes back with another value"

// compare returns the first difference between a value and its decoded copy, or nil. An empty slice or map
// equals a nil one. The copy has no cycles outside of types that decode themselves, so the recursion ends.
func compare(v, back reflect.Value) *loss {
	if v.CanInterface() && decodesItself(v.Type()) {
		return lostUnless(bytes.Equal(encode(v), encode(back)), changed)
	}
	switch v.Kind() {
	case reflect.Struct:
		return compareFields(v, back)
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() || back.IsNil() {
			return lostUnless(v.IsNil() == back.IsNil(), changed)
		}
		if v, back = v.Elem(), back.Elem(); v.Type() != back.Type() {
			return &loss{reason: fmt.Sprintf("its %s comes back as %s", v.Type(), back.Type())}
		}
		return compare(v, back)
	case reflect.Slice, reflect.Array, reflect.Map:
		if v.Len() != back.Len() {
			return &loss{reason: changed}
		}
		return compareElements(v, back)
	case reflect.String:
		return lostUnless(v.String() == back.String(), changed+"; use []byte for bytes that are not UTF-8")
	case reflect.Func:
		return lostUnless(v.IsNil(), changed)
	}
	return lostUnless(v.Equal(back), changed)
}

func compareElements(v, back reflect.Value) *loss {
	switch {
	case v.Kind() == reflect.Map:
		for key, value := range v.Seq2() {
			l := &loss{reason: "its key comes back as another one; a string must be UTF-8"}
			if other := back.MapIndex(key); other.IsValid() {
				l = compare(value, other)
			}
			if l != nil {
				return l.within("[%#v]", key)
			}
		}
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return lostUnless(bytes.Equal(v.Bytes(), back.Bytes()), changed)
	default:
		for i := range v.Len() {
			if l := compare(v.Index(i), back.Index(i)); l != nil {
				return l.within("[%d]", i)
			}
		}
	}
	return nil
}

func compareFields(v, back reflect.Value) *loss {
	for i := range v.NumField() {
		var l *loss
		switch f := v.Type().Field(i); {
		case f.Tag.Get("json") == "-" || isLock(f.Type):
		case f.IsExported() || f.Anonymous:
			l = compare(v.Field(i), back.Field(i))
		default:
			l = lostUnless(v.Field(i).IsZero(), "export it, or give it the tag `json:\"-\"` if it is no part of the state")
		}
		if l != nil {
			return l.within(".%s", v.Type().Field(i).Name)
		}
	}
	return nil
}

func isLock(t reflect.Type) bool {
	return t == reflect.TypeFor[sync.Mutex]() || t == reflect.TypeFor[sync.RWMutex]()
}

// decodesItself reports whether a type determines what its JSON contains. A struct does not if it has the
// method only from an embedded field, such as a time.Time: its other fields are lost. json.RawMessage does
// not either, because the encoder changes its spaces and escapes.
func decodesItself(t reflect.Type) bool {
	p := reflect.PointerTo(t)
	if !p.Implements(reflect.TypeFor[json.Unmarshaler]()) &&
		!p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return false
	}
	for i := 0; t.Kind() == reflect.Struct && i < t.NumField(); i++ {
		if f := t.Field(i); f.Anonymous && decodesItself(f.Type) {
			return false
		}
	}
	return t != reflect.TypeFor[json.RawMessage]()
}

// encode returns the JSON of a part of a value. The whole one was encoded without an error.
func encode(v reflect.Value) []byte {
	if v.CanAddr() {
		v = v.Addr()
	}
	text, _ := json.Marshal(v.Interface())
	return text
}
