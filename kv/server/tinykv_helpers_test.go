package server

import (
	"context"

	"github.com/pingcap/kvproto/pkg/kvrpcpb"

	"github.com/shoal-kv/shoal/kv/config"
	"github.com/shoal-kv/shoal/kv/engine"
	"github.com/shoal-kv/shoal/kv/engine/memdb"
	"github.com/shoal-kv/shoal/kv/request"
	"github.com/shoal-kv/shoal/kv/storage"
	"github.com/shoal-kv/shoal/kv/storage/standalone"
)

// These are the types and functions that TinyKV's tests of kv/server use by name, implemented with package
// standalone. docs/internals/course.md describes how to run these tests here.

// These are the column families in the form of requests.
const (
	CfDefault = "default"
	CfLock    = "lock"
	CfWrite   = "write"
)

// StandAloneStorage is a standalone storage in memory.
type StandAloneStorage struct {
	engine  engine.Engine
	storage *standalone.Storage
	// readers are all readers that were created; TinyKV's tests do not close them.
	readers []*storageReader
}

func NewStandAloneStorage(*config.Config) *StandAloneStorage {
	return &StandAloneStorage{engine: memdb.New()}
}

func (s *StandAloneStorage) Start() error {
	s.storage = standalone.New(s.engine, standalone.Options{})
	return nil
}

func (s *StandAloneStorage) Stop() error {
	for _, r := range s.readers {
		if err := r.snap.Close(); err != nil {
			return err
		}
	}
	s.storage.Close()
	return s.engine.Close()
}

// Modify is one write; Put is the only kind that the tests use.
type Modify struct{ Data Put }

type Put struct {
	Cf         string
	Key, Value []byte
}

// Write writes a batch. The region is always the same, so its context may be nil.
func (s *StandAloneStorage) Write(_ *kvrpcpb.Context, batch []Modify) error {
	own := make([]storage.Modify, len(batch))
	for i, m := range batch {
		cf, err := request.ParseCF(m.Data.Cf)
		if err != nil {
			return err
		}
		own[i] = storage.Modify{Op: storage.Put, CF: cf, Key: m.Data.Key, Value: m.Data.Value}
	}
	return storage.Apply(context.Background(), s.storage, storage.Target{}, 0, own)
}

// Reader returns a snapshot.
func (s *StandAloneStorage) Reader(*kvrpcpb.Context) (*storageReader, error) {
	snap, err := storage.Snap(context.Background(), s.storage, storage.Target{})
	if err != nil {
		return nil, err
	}
	r := &storageReader{snap}
	s.readers = append(s.readers, r)
	return r, nil
}

type storageReader struct{ snap storage.Snapshot }

// GetCF returns nil for a key that does not exist.
func (r *storageReader) GetCF(cf string, key []byte) ([]byte, error) {
	family, err := request.ParseCF(cf)
	if err != nil {
		return nil, err
	}
	return r.snap.Get(family, key)
}

// IterCF panics on an error, because it cannot return one.
func (r *storageReader) IterCF(cf string) DBIterator {
	family, err := request.ParseCF(cf)
	if err != nil {
		panic(err)
	}
	it, err := r.snap.NewIterator(family, engine.IterOptions{})
	if err != nil {
		panic(err)
	}
	return &dbIterator{it: it}
}

// DBIterator is TinyKV's iterator interface.
type DBIterator interface {
	Seek(key []byte)
	Next()
	Valid() bool
	Item() engine.Iterator
	Close()
}

type dbIterator struct {
	it    engine.Iterator
	valid bool
}

func (i *dbIterator) Seek(key []byte)       { i.valid = i.it.SeekGE(key) }
func (i *dbIterator) Next()                 { i.valid = i.it.Next() }
func (i *dbIterator) Valid() bool           { return i.valid }
func (i *dbIterator) Item() engine.Iterator { return i.it }

func (i *dbIterator) Close() {
	if err := i.it.Close(); err != nil {
		panic(err)
	}
}

// tinykvServer serves requests whose context is nil.
type tinykvServer struct{ *Server }

func newTinyKVServer(s *StandAloneStorage) tinykvServer {
	return tinykvServer{NewServer(s.storage, Dependencies{})}
}

func (s tinykvServer) RawGet(_ context.Context, r *kvrpcpb.RawGetRequest) (*kvrpcpb.RawGetResponse, error) {
	return s.Server.RawGet(context.Background(), r)
}

func (s tinykvServer) RawPut(_ context.Context, r *kvrpcpb.RawPutRequest) (*kvrpcpb.RawPutResponse, error) {
	return s.Server.RawPut(context.Background(), r)
}

func (s tinykvServer) RawDelete(_ context.Context, r *kvrpcpb.RawDeleteRequest) (*kvrpcpb.RawDeleteResponse, error) {
	return s.Server.RawDelete(context.Background(), r)
}

func (s tinykvServer) RawScan(_ context.Context, r *kvrpcpb.RawScanRequest) (*kvrpcpb.RawScanResponse, error) {
	return s.Server.RawScan(context.Background(), r)
}
