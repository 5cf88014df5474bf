package storetest

import (
	"bytes"
	"encoding/binary"
	"testing"

	"github.com/shoal-kv/shoal/replica"
)

// Stable checks a replica.StableStore.
func Stable[S replica.StableStore](t *testing.T, h Harness[S]) {
	t.Helper()
	run(t, "StableStore", h, stableRules[S]())
}

func stableRules[S replica.StableStore]() []rule[S] {
	return []rule[S]{
		{"Absence", "Get returns nil and no error for a key that was never set", func(f *fixture[S]) {
			expectValue(f.store, []byte("absent"), nil)
		}},
		{"Values", "Get returns the last value of exactly its key, and both may be any bytes", stableValues[S]},
		{"Buffers", "a store shares no memory with its caller", stableBuffers[S]},
		{"Reopen", "a store that is opened again has all values", func(f *fixture[S]) {
			f.survive(f.reopen, stableStep(f), stableProgress(f))
		}},
		{"ReadsBesideWrites", "Get sees all or nothing of a Set", func(f *fixture[S]) {
			beside(func() {
				for n := range uint64(30) {
					stableStep(f)(n + 1)
				}
			}, func() { stableProgress(f)() })
		}},
		{crashRule, "a value is durable when Set returns", func(f *fixture[S]) {
			f.survive(f.crash, stableStep(f), stableProgress(f))
		}},
		{killRule, "a killed process leaves the last value whole", func(f *fixture[S]) {
			f.kill(stableStep(f), stableProgress(f))
		}},
		{"Hosts", hostsText, func(f *fixture[S]) {
			runHosts(f, func(c *replica.Config, s S) {
				c.Stable = s
				c.Log, _ = any(s).(replica.LogStore)
			})
		}},
	}
}

func expectValue(s replica.StableStore, key, want []byte) []byte {
	have, err := s.Get(key)
	must("Get", err)
	if !bytes.Equal(have, want) || want == nil && have != nil {
		failf("Get(%q) has returned %s instead of %s", key, brief(have), brief(want))
	}
	return have
}

func stableValues[S replica.StableStore](f *fixture[S]) {
	keys := [][]byte{{'a'}, {'A'}, {'a', 0}, {'a', 0, 'b'}, {0}, {0xff, 0xfe}, pattern(1, 256)}
	for _, size := range []int{64 << 10, 1} {
		for i, key := range keys {
			must("Set", f.store.Set(key, pattern(uint64(i), size)))
		}
		for i, key := range keys {
			expectValue(f.store, key, pattern(uint64(i), size))
		}
	}
	expectValue(f.store, []byte("ab"), nil)
}

func stableBuffers[S replica.StableStore](f *fixture[S]) {
	key, value := []byte("key"), state(1)
	must("Set", f.store.Set(key, value))
	overwrite(key)
	overwrite(value)
	overwrite(expectValue(f.store, []byte("key"), state(1)))
	kept := expectValue(f.store, []byte("key"), state(1))
	for n := range uint64(4) {
		must("Set", f.store.Set([]byte("key"), state(n+2)))
	}
	if !bytes.Equal(kept, state(1)) {
		failf("a value that Get had returned has changed during later calls")
	}
}

var counterKey = []byte("counter")

// counterValue is longer than a page of a disk. It begins with n.
func counterValue(n uint64) []byte { return pattern(n, 10_000) }

func stableStep[S replica.StableStore](f *fixture[S]) func(n uint64) {
	return func(n uint64) { must("Set", f.store.Set(counterKey, counterValue(n))) }
}

func stableProgress[S replica.StableStore](f *fixture[S]) func() uint64 {
	return func() uint64 {
		value, err := f.store.Get(counterKey)
		must("Get", err)
		if value == nil {
			return 0
		}
		if len(value) < 8 || !bytes.Equal(value, counterValue(binary.LittleEndian.Uint64(value))) {
			failf("Get has returned %s, which no Set has written", brief(value))
		}
		return binary.LittleEndian.Uint64(value)
	}
}
