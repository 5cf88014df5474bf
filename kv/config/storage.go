package config

import (
	"slices"
	"strings"
	"time"
)

// Storage configures the data of the store.
type Storage struct {
	// DataDir is the directory with all data of the store: the raft log, the state, snapshots (-s).
	DataDir string `toml:"data-dir"`
	// Engine is the library that stores the data: pebble, badger or mem (--engine). A data directory keeps its
	// first engine. Pebble is the default and the recommended one. Badger syncs every write of the state too,
	// holds an ingest in memory, and can lose acknowledged writes: it does not notice all damage to its tables,
	// and a store that finds its log damaged, or its disk full, stops and must be restored from its peers. Mem
	// loses all data when the process ends.
	Engine string `toml:"engine"`
	// APIVersion decides for an unused cluster which data it will hold. With 1, enable-txn or its first write
	// decides. With 2, it has keyspaces from the start, for raw keys and transactions together. It has no effect
	// on a cluster with data.
	APIVersion int        `toml:"api-version"`
	BlockCache BlockCache `toml:"block-cache"`
	// ReserveSpace is the disk space that is kept for the time when the disk is full, at most a tenth of the
	// disk. 0 means none. When only this space is left, the store refuses writes that add data, and serves reads
	// and deletes. Up to a fifth of it is a file, which a start on a full disk uses up.
	ReserveSpace Size `toml:"reserve-space"`
	// SeparateLargeValues keeps values from 4 KiB on in blob files, which halves the cost of writing them. It
	// uses a feature that pebble calls experimental. With false, the store writes no new blob files, and
	// compactions move their values back into tables; "shoal ctl store compact" does that at once.
	SeparateLargeValues bool `toml:"separate-large-values"`
	// MaxKeySize is the size of the longest accepted key.
	MaxKeySize Size `toml:"max-key-size"`
	// EnableTTL lets raw values expire: each is stored with its expiry time. A data directory keeps its first
	// setting. All stores of a cluster must have the same setting; a store that differs is refused.
	EnableTTL bool `toml:"enable-ttl"`
	// EnableTxn makes an unused cluster hold transactions, so that no write of a raw key can choose raw keys. It
	// has no effect on a cluster with data, nor with api-version = 2, whose keyspaces hold transactions too.
	EnableTxn bool `toml:"enable-txn"`
	// TTLCheckPollInterval is the interval at which a store deletes the expired keys of the regions that it
	// leads. 0 means never. Reads never return an expired key.
	TTLCheckPollInterval Duration `toml:"ttl-check-poll-interval"`
}

// BlockCache is the cache of the data engine.
type BlockCache struct {
	// Capacity is the size of the cache. It should hold the data that is read often. 0 means a third of
	// memory-usage-limit.
	Capacity Size `toml:"capacity"`
}

// The values of Storage.Engine.
const (
	EnginePebble = "pebble"
	EngineBadger = "badger"
	EngineMem    = "mem"
)

// Engines are the values of Storage.Engine, the default first.
var Engines = [...]string{EnginePebble, EngineBadger, EngineMem}

func defaultStorage() Storage {
	return Storage{
		DataDir:    "data/store",
		Engine:     EnginePebble,
		APIVersion: 1,
		MaxKeySize: 8 * KiB,

		ReserveSpace:         GiB,
		SeparateLargeValues:  true,
		TTLCheckPollInterval: Duration{12 * time.Hour},
	}
}

func (s *Storage) validate(p *Problems) {
	p.Directory("storage.data-dir", s.DataDir)
	if !slices.Contains(Engines[:], s.Engine) {
		p.Addf("storage.engine is %q; it must be one of %s", s.Engine, strings.Join(Engines[:], ", "))
	}
	if s.APIVersion != 1 && s.APIVersion != 2 {
		p.Addf("storage.api-version is %d; it must be 1 or 2", s.APIVersion)
	}
	if s.EnableTxn && s.EnableTTL {
		p.Addf("storage.enable-txn and storage.enable-ttl are both set; keys of transactions can expire without " +
			"enable-ttl, which is for raw keys, so set only one of them")
	}
	shareOrBetween(p, "storage.block-cache.capacity", s.BlockCache.Capacity, minCache, 1024*GiB)
	between(p, "storage.reserve-space", s.ReserveSpace, 0, 1024*GiB)
	between(p, "storage.max-key-size", s.MaxKeySize, 1, 32*KiB)
	durationBetween(p, "storage.ttl-check-poll-interval", s.TTLCheckPollInterval, Duration{},
		Duration{30 * 24 * time.Hour})
}
