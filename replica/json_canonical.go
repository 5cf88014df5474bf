package replica

import (
	"cmp"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pingcap/errors"
)

// CanonicalSnapshot does not write the JSON, which can differ between equal states: a time has the zone of
// its host, an empty slice may be nil after a restore, and a MarshalJSON may follow the order of a map. It
// writes the decoded copy, which Apply does not change.
func (m *jsonMachine) CanonicalSnapshot() (func(io.Writer) error, error) {
	_, back, err := m.roundTrip()
	if err != nil {
		return nil, err
	}
	return func(w io.Writer) error {
		text, err := canonical(back)
		if err == nil {
			_, err = io.WriteString(w, text)
		}
		return err
	}, nil
}

// canonical returns the same text for equal values. Hosts of different releases compare it, so the format
// must not change. Zero values have no text, so a program can add a field during a rolling upgrade.
func canonical(v reflect.Value) (text string, failed error) {
	var parts []string
	of := func(part reflect.Value) string {
		text, err := canonical(part)
		failed = cmp.Or(failed, err)
		return text
	}
	add := func(name, text string) {
		parts = append(parts, fmt.Sprintf("%d:%s%d:%s", len(name), name, len(text), text))
	}
	switch kind := v.Kind(); {
	case v.IsZero():
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10), nil
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10), nil
	case v.CanFloat():
		return strconv.FormatFloat(v.Float(), 'g', -1, 64), nil
	case kind == reflect.Bool:
		return "true", nil
	case kind == reflect.String:
		return v.String(), nil
	case kind == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return string(v.Bytes()), nil
	case v.Type() == reflect.TypeFor[time.Time]() && v.CanInterface():
		if at := v.Interface().(time.Time); !at.IsZero() {
			return at.UTC().Format(time.RFC3339Nano), nil
		}
	case decodesItself(v.Type()) && (kind != reflect.Array || v.Type().Elem().Kind() != reflect.Uint8):
		// Its memory may have cycles, or differ between equal values, as that of a tree does.
		return "", errors.Errorf("replica.JSON cannot compare a %s, which decodes itself: implement "+
			"replica.ComparableMachine", v.Type())
	case kind == reflect.Pointer || kind == reflect.Interface:
		add(v.Elem().Kind().String(), of(v.Elem()))
	case kind == reflect.Slice || kind == reflect.Array:
		for i := range v.Len() {
			if text := of(v.Index(i)); text != "" || kind == reflect.Slice { // an array of empty slices is zero
				add(strconv.Itoa(i), text)
			}
		}
	case kind == reflect.Map:
		for key, value := range v.Seq2() {
			add(of(key), of(value))
		}
		slices.Sort(parts)
	case kind == reflect.Struct:
		for f, value := range v.Fields() {
			if f.Tag.Get("json") == "-" || !f.IsExported() && !f.Anonymous {
				continue
			}
			if text := of(value); text != "" {
				add(f.Name, text)
			}
		}
		slices.Sort(parts)
	}
	return strings.Join(parts, ""), failed
}
