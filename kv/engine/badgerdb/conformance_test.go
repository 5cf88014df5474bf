//go:build badger && e2e

package badgerdb_test

import (
	"testing"

	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/badgerdb"
	"github.com/shoal-kv/shoal/kv/engine/enginetest"
)

func TestConformance(t *testing.T) {
	for name, options := range map[string]func(string) badgerdb.Options{
		"Durable": durable,
		"Zstd": func(dir string) badgerdb.Options {
			o := small(dir)
			o.Compression = badgerdb.Zstd
			return o
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := &place{t: t, options: options, where: map[engine.Engine]badgerdb.Options{}}
			enginetest.Run(t, p.harness())
		})
	}
}

func TestModel(t *testing.T) {
	p := &place{t: t, options: small, where: map[engine.Engine]badgerdb.Options{}}
	enginetest.RunModel(t, p.harness())
}
