package config

import (
	stderrors "errors"
	"maps"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/files"
)

// online lists the keys that can be changed while a store runs. Package node passes their values to the parts
// of the store. A test there compares this list with what the parts receive.
var online = [...]string{
	"coprocessor.batch-split-limit",
	"coprocessor.region-max-keys",
	"coprocessor.region-max-size",
	"coprocessor.region-split-keys",
	"coprocessor.region-split-size",
	"log.level",
	"raftstore.capacity",
	"raftstore.consistency-auto-repair",
	"raftstore.consistency-check-interval",
	"raftstore.pd-heartbeat-tick-interval",
	"raftstore.pd-store-heartbeat-tick-interval",
	"raftstore.queues.proposal-wait",
	"raftstore.raft-log-gc-count-limit",
	"raftstore.raft-log-gc-size-limit",
	"raftstore.raft-log-gc-threshold",
	"raftstore.raft-log-gc-tick-interval",
	"raftstore.raft-log-gc-time-limit",
	"raftstore.region-split-check-diff",
	"raftstore.snap-gc-timeout",
	"raftstore.split-region-check-tick-interval",
	"server.concurrent-recv-snap-limit",
	"server.concurrent-send-snap-limit",
	"server.snap-io-max-bytes-per-sec",
	"slow-log-threshold",
	"split.byte-threshold",
	"split.enabled",
	"split.qps-threshold",
	"split.when-short-of-cpu",
	"storage.block-cache.capacity",
}

// OnlineKeys are the keys that can be changed while a store runs.
func OnlineKeys() []string { return online[:] }

// Online reports whether a key can be changed while a store runs.
func Online(key string) bool { return slices.Contains(online[:], key) }

// Changes are new values of keys, as text by full key.
type Changes map[string]string

// With returns c with the changes over it. It checks the changes and everything that depends on them, and
// returns all problems in one error. It does not change c.
func (c *Config) With(changes Changes) (*Config, error) {
	next, p := *c, &Problems{}
	for _, key := range slices.Sorted(maps.Keys(changes)) {
		if err := CheckOnline(key); err != nil {
			p.Add(err)
			continue
		}
		p.Add(errors.Annotate(setText(fieldOf(reflect.ValueOf(&next).Elem(), key), changes[key]), key))
	}
	if err := p.Err(); err != nil {
		return nil, err
	}
	next.Split.applyOptOut(func(key string) bool { return changes["split."+key] != "" })
	return &next, next.Validate()
}

// CheckOnline returns an error for a key that does not exist, or that cannot be changed while a store runs.
func CheckOnline(key string) error {
	if Online(key) {
		return nil
	}
	known, err := Items(Default())
	if err != nil {
		return err
	}
	if slices.ContainsFunc(known, func(i Item) bool { return i.Key == key }) {
		return errors.Errorf("%s cannot be changed while the store runs: set it in the configuration file, and restart the store",
			key)
	}
	return unknownKeys([]toml.Key{strings.Split(key, ".")}, known)
}

// fieldOf returns the field of a struct that has this key in TOML, or an invalid value if there is none.
func fieldOf(v reflect.Value, key string) reflect.Value {
	name, rest, nested := strings.Cut(key, ".")
	for i := range v.NumField() {
		f, field := v.Field(i), v.Type().Field(i)
		tag := field.Tag.Get("toml")
		switch {
		case field.Anonymous && tag == "":
			if found := fieldOf(f, key); found.IsValid() {
				return found
			}
		case tag != name:
		case !nested:
			return f
		case f.Kind() == reflect.Struct:
			return fieldOf(f, rest)
		}
	}
	return reflect.Value{}
}

// setText sets a field to a value that is written as text.
func setText(field reflect.Value, text string) error {
	if v, ok := field.Addr().Interface().(interface{ UnmarshalText([]byte) error }); ok {
		return v.UnmarshalText([]byte(text))
	}
	switch field.Kind() {
	case reflect.String:
		field.SetString(text)
	case reflect.Bool:
		if text != "true" && text != "false" {
			return errors.Errorf("%q is neither true nor false", text)
		}
		field.SetBool(text == "true")
	case reflect.Int:
		n, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return errors.Errorf("%q is not a whole number", text)
		}
		field.SetInt(n)
	case reflect.Uint64:
		n, err := strconv.ParseUint(text, 10, 64)
		if err != nil {
			return errors.Errorf("%q is not a whole number of 0 or more", text)
		}
		field.SetUint(n)
	default:
		return errors.Errorf("a %s cannot be set", field.Kind())
	}
	return nil
}

const changesHead = `# Settings that were changed while the store ran. They precede the configuration file and the flags.
# To undo one, use "shoal ctl store config reset KEY", or remove its line while the store is stopped.
`

// WriteChanges saves the changed keys of a configuration in a file, for the next start.
func WriteChanges(file string, c *Config, changes Changes) error {
	items, err := Items(c)
	if err != nil {
		return err
	}
	tables := map[string]map[string]any{}
	for _, item := range items {
		if _, changed := changes[item.Key]; !changed {
			continue
		}
		table, key, _ := cutLast(item.Key)
		if tables[table] == nil {
			tables[table] = map[string]any{}
		}
		tables[table][key] = item.Value
	}
	text := changesHead
	for _, table := range slices.Sorted(maps.Keys(tables)) {
		keys, err := TOML(tables[table])
		if err != nil {
			return err
		}
		if table != "" { // the keys outside all tables come first
			text += "\n[" + table + "]\n"
		}
		text += keys
	}
	return files.Write(file, []byte(text), 0o600)
}

// ReadChanges reads what WriteChanges has saved. Without such a file there are no changes.
func ReadChanges(file string) (Changes, error) {
	text, err := files.ReadText(file)
	if stderrors.Is(err, os.ErrNotExist) {
		return Changes{}, nil
	}
	if err != nil {
		return nil, err
	}
	tree := map[string]any{}
	if _, err := toml.Decode(string(text), &tree); err != nil {
		return nil, errors.WithStack(err)
	}
	return valuesByKey(Flatten(tree)), nil
}
