//go:build clients

package clients

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"

	"github.com/stretchr/testify/require"
)

// rawKeys compares raw keys with a model. Each round has new keys, so no later round hides a lost write.
type rawKeys struct {
	*space
	driver *driver
	random *rand.Rand
	rounds int
	model  rows
	// unknown has the keys of failed writes, which may still be applied at any time.
	unknown map[string]bool
}

func newRawKeys(s *space) *rawKeys {
	w := &rawKeys{
		space: s, driver: s.startDriver(), random: rand.New(rand.NewPCG(1, 1)), model: rows{}, unknown: map[string]bool{},
	}
	keys := w.keysOf("range")
	for _, key := range keys {
		w.driver.must("put", key, "1")
		w.model[key] = "1"
	}
	w.driver.must("delete_range", keys[1], keys[slots-1])
	for _, key := range keys[1 : slots-1] {
		delete(w.model, key)
	}
	if s.ingests {
		key := s.key(slots-1, "ingested")
		w.driver.must("ingest", key, "1")
		w.model[key] = "1"
	}
	return w
}

// keysOf returns a key in each slot.
func (w *rawKeys) keysOf(name string) (keys []string) {
	for slot := range slots {
		keys = append(keys, w.key(slot, name))
	}
	return keys
}

func (w *rawKeys) workers() []func() error { return []func() error{w.round} }

func (w *rawKeys) round() error {
	w.rounds++
	keys := w.keysOf(strconv.Itoa(w.rounds))
	one := func() string { return keys[w.random.IntN(slots)] }
	steps := []func() error{
		func() error { return w.put("put", one()) },
		func() error { return w.remove("delete", one()) },
		func() error { return w.read("get", one()) },
	}
	if w.mayWriteSeveral() {
		steps = append(steps,
			func() error { return w.put("batch_put", keys...) },
			func() error { return w.remove("batch_delete", keys[1:slots-1]...) })
	}
	for _, i := range w.random.Perm(len(steps)) {
		if err := steps[i](); err != nil {
			return err
		}
	}
	return w.read("batch_get", keys...)
}

func (w *rawKeys) put(verb string, keys ...string) error {
	var args []string
	for _, key := range keys {
		w.model[key] = strconv.Itoa(w.random.Int())
		args = append(args, key, w.model[key])
	}
	return w.write(keys, verb, args)
}

func (w *rawKeys) remove(verb string, keys ...string) error {
	for _, key := range keys {
		delete(w.model, key)
	}
	return w.write(keys, verb, keys)
}

func (w *rawKeys) write(keys []string, verb string, args []string) error {
	_, err := w.driver.call(verb, args...)
	if err != nil {
		for _, key := range keys {
			w.unknown[key] = true
			delete(w.model, key)
		}
	}
	return err
}

func (w *rawKeys) read(verb string, keys ...string) error {
	found, err := w.driver.call(verb, keys...)
	if err == nil && slices.ContainsFunc(keys, func(key string) bool { return found[key] != w.model[key] }) {
		return fmt.Errorf("%s: %s of %v has returned %v, unlike the model", w.space, verb, keys, found)
	}
	return err
}

// check has the only scan, because the scans of Python and Rust miss rows while their cached regions are
// outdated. The batch get refreshes the cache.
func (w *rawKeys) check() {
	w.driver.must("batch_get", w.keysOf("")...)
	for reader, found := range map[string]rows{w.name: w.driver.must("scan", w.bounds()...), "ctl": w.stored()} {
		maps.DeleteFunc(found, func(key, _ string) bool { return w.unknown[key] })
		require.Equal(w.cluster.t, w.model, found, "%s, as %s reads it", w.space, reader)
	}
}
