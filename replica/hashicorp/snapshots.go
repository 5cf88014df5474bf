package hashicorp

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// ReadSnapshots returns the snapshots that a raft.FileSnapshotStore has written, for Import. dir is the
// directory that was passed to raft.NewFileSnapshotStore. That function itself creates a file there to test
// its permissions, whereas this store only reads.
func ReadSnapshots(dir string) raft.SnapshotStore {
	return snapshotFiles(filepath.Join(dir, "snapshots"))
}

// snapshotFiles is a directory with a folder for each snapshot.
type snapshotFiles string

// description is the content of a snapshot's meta.json.
type description struct {
	raft.SnapshotMeta
	CRC []byte
}

func (snapshotFiles) Create(raft.SnapshotVersion, uint64, uint64, raft.Configuration, uint64, raft.Transport) (
	raft.SnapshotSink, error,
) {
	return nil, errors.New("the store of ReadSnapshots only reads")
}

func (dir snapshotFiles) describe(id string) (d description, err error) {
	text, err := os.ReadFile(filepath.Join(string(dir), id, "meta.json"))
	if err != nil {
		return d, err
	}
	err = json.Unmarshal(text, &d)
	d.ID = id
	// The file has no checksum. With a wrong index, Import would skip commands or apply them twice.
	if named := positionIn(id); err == nil && named.index != 0 && named != (position{d.Term, d.Index}) {
		err = fmt.Errorf("its description is damaged: it has the term %d and the index %d", d.Term, d.Index)
	}
	return d, err
}

// positionIn returns the position in the name of a snapshot's folder, or zero for another folder, such as
// lost+found.
func positionIn(name string) (p position) {
	var millis uint64
	if _, err := fmt.Sscanf(name, "%d-%d-%d", &p.term, &p.index, &millis); err != nil {
		return position{}
	}
	return p
}

// List fails if the newest description is damaged, because that snapshot may be the end of its server's log.
// It skips an older one, which a server leaves if it is killed while it deletes the snapshot.
func (dir snapshotFiles) List() (all []*raft.SnapshotMeta, err error) {
	folders, err := os.ReadDir(string(dir))
	if err != nil {
		return nil, err
	}
	var damage error
	var damaged, intact uint64 // the highest indexes
	for _, f := range folders {
		if !f.IsDir() || strings.HasSuffix(f.Name(), ".tmp") { // the server has not finished it
			continue
		}
		d, err := dir.describe(f.Name())
		if err == nil {
			all, intact = append(all, &d.SnapshotMeta), max(intact, d.Index)
		} else if index := positionIn(f.Name()).index; index > damaged {
			damaged, damage = index, fmt.Errorf("snapshot %s: %w", f.Name(), err)
		}
	}
	if damaged > intact {
		return nil, damage
	}
	slices.SortFunc(all, func(a, b *raft.SnapshotMeta) int { // RecoverCluster may repeat a position
		return cmp.Or(position{b.Term, b.Index}.compare(position{a.Term, a.Index}), cmp.Compare(b.ID, a.ID))
	})
	return all, nil
}

// Open checks the whole file first, so that an FSM never sees a damaged one.
func (dir snapshotFiles) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	d, err := dir.describe(id)
	if err != nil {
		return nil, nil, err
	}
	f, err := os.Open(filepath.Join(string(dir), id, "state.bin"))
	if err != nil {
		return nil, nil, err
	}
	sum := crc64.New(crc64.MakeTable(crc64.ECMA))
	_, err = io.Copy(sum, f)
	if err == nil && !bytes.Equal(sum.Sum(nil), d.CRC) {
		err = errors.New("its checksum is wrong")
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	return &d.SnapshotMeta, f, nil
}
