package snapfile

import (
	"github.com/pingcap/errors"
	"github.com/pingcap/kvproto/pkg/metapb"

	"github.com/shoal-kv/shoal/kv/engine"
)

// Receive begins to receive a file from another store. It returns ErrExists when a complete one is here,
// ErrBusy while another Receiver of the same key is open, and ErrNoSpace while the disk is full.
func (m *Manager) Receive(key Key) (*Receiver, error) {
	if m.room.Load() == 0 && m.urgent.Load() == 0 {
		return nil, ErrNoSpace
	}
	name := fileName(key)
	if err := m.claim(name); err != nil {
		return nil, err
	}
	r := &Receiver{manager: m, in: incoming{name: name, key: key}}
	here, err := m.here(key)
	switch {
	case err != nil:
	case here:
		err = errors.Annotate(ErrExists, name)
	case m.stager != nil:
		r.in.begin, r.in.take = r.stage, r.put
		if r.TableForm() != "" {
			r.in.takePart = r.putPart
		}
	default:
		r.file, err = m.create(name)
	}
	if err != nil {
		m.release(name)
		return nil, err
	}
	return r, nil
}

// Receiver receives the bytes of one file, and verifies them before it uses them. It must be ended by Commit
// or Abort. Not for concurrent use.
type Receiver struct {
	manager *Manager
	in      incoming
	// file receives the bytes, or staged the pairs.
	file   *unfinished
	staged engine.Staged
	ended  bool
	// urgent is the number of bytes that may still be taken from the room for urgent snapshots.
	urgent uint64
}

// Write processes the next bytes. It returns a *CorruptError when the bytes themselves are damaged, and
// ErrNoSpace when the disk has become too full.
func (r *Receiver) Write(p []byte) (int, error) {
	if err := r.take(uint64(len(p))); err != nil {
		return 0, err
	}
	if err := r.in.feed(p); err != nil {
		r.failed(err)
		return 0, errors.Annotatef(err, "receive snapshot file %s", r.in.name)
	}
	if r.file == nil {
		return len(p), nil
	}
	return r.file.Write(p)
}

// TableForm names the form in which tables may be sent instead of pairs: see Stream.SendTables. It is empty
// when tables are not accepted.
func (r *Receiver) TableForm() string {
	if tables, ok := r.manager.stager.(engine.TableStager); ok {
		return tables.TableForm()
	}
	return ""
}

// stage begins the staging once the ranges to be replaced are known.
func (r *Receiver) stage(region *metapb.Region) (err error) {
	r.staged, err = r.manager.stager.Stage(replaced(region))
	return err
}

func (r *Receiver) put(cf engine.CF, key, value []byte) error { return r.staged.Put(cf, key, value) }

func (r *Receiver) putPart(cf engine.CF, lane int, part []byte, end bool) error {
	return r.staged.(engine.TableStaged).PutTable(cf, lane, part, end)
}

// finish makes staged data durable, and checks the content of tables against the footer.
func (r *Receiver) finish() error {
	if err := r.staged.Finish(); err != nil {
		return err
	}
	if tables, ok := r.staged.(engine.TableStaged); ok {
		return r.in.tables(tables.Packed)
	}
	return nil
}

// Commit ends the reception of a complete file, and keeps it for its installation. When it fails, nothing is
// kept; the error is a *CorruptError when the received data is damaged.
func (r *Receiver) Commit() (_ Meta, err error) {
	r.ended = true
	defer func() {
		if err != nil {
			r.failed(err)
			r.discard()
			err = errors.Annotatef(err, "receive snapshot file %s", r.in.name)
		}
	}()
	meta, err := r.in.meta()
	if err != nil {
		return Meta{}, err
	}
	if r.file != nil {
		if err := r.file.close(); err != nil {
			return Meta{}, err
		}
		err = r.file.publish()
	} else if err = r.finish(); err == nil {
		err = r.manager.keep(meta, r.staged)
	}
	if err != nil {
		return Meta{}, err
	}
	r.manager.release(r.in.name)
	return meta, nil
}

// Abort removes the received data. After Commit it does nothing.
func (r *Receiver) Abort() {
	if !r.ended {
		r.ended = true
		r.discard()
	}
}

// discard removes the received data. A failure does not matter: the next start removes the rest.
func (r *Receiver) discard() {
	if r.file != nil {
		r.file.discard()
	}
	if r.staged != nil {
		r.staged.Discard()
	}
	r.manager.release(r.in.name)
}
