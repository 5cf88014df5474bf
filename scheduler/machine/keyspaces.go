package machine

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/proto/keyspace"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A keyspace is created in three steps, so that no client uses it before regions are divided at its
// boundaries:
//
//	CreateKeyspace  saves the keyspace with a new ID, as one that is being created
//	split           the caller splits regions at KeyspaceBoundaries
//	OpenKeyspace    saves that clients may open it
//
// If the second step fails, CreateKeyspace with the same name continues with the same ID. From the first step
// on, the scheduler also splits regions at the boundaries by itself, and never merges regions across them.
//
// keyspace_limits.go has the limits of a keyspace, and keyspace_delete.go its deletion.

const (
	keyspacePrefix = "raft/keyspaces/"
	// skippedKey holds the greatest ID that lost schedulers may have given to a keyspace, which is
	// skippedKeyspaces above the greatest one that survived them.
	skippedKey       = "raft/skipped_keyspace_ids"
	skippedKeyspaces = 10_000
	// maxKeyspaces limits the size of the answers to heartbeats, which contain all keyspaces.
	maxKeyspaces = 1000
	// gcManagement is the item of a keyspace's configuration that would give it safe points of its own.
	gcManagement = "gc_management_type"
)

var keyspaceName = regexp.MustCompile(`^[-_A-Za-z0-9]{1,20}$`)

// keyspaces are the created keyspaces, and the sorted boundaries of all.
type keyspaces struct {
	// byID has the default keyspace only if it has ever had limits.
	byID       map[uint32]*api.Keyspace
	deleted    registration.KeyspaceIDs
	skipped    uint32 // see skippedKey
	boundaries [][]byte
}

func newKeyspaces() keyspaces {
	k := keyspaces{byID: make(map[uint32]*api.Keyspace)}
	k.divide()
	return k
}

func (k *keyspaces) load(value []byte) error {
	s := new(api.Keyspace)
	if err := json.Unmarshal(value, s); err != nil {
		return err
	}
	k.put(s)
	return nil
}

func (k *keyspaces) loadDeleted(value []byte) error {
	err := json.Unmarshal(value, &k.deleted)
	k.divide()
	return err
}

func (k *keyspaces) put(s *api.Keyspace) {
	k.byID[s.ID] = s
	k.divide()
}

// nextID returns an ID that no keyspace has ever had. An old client of a deleted keyspace still sends its ID,
// and would otherwise read and write the keys of the next team.
func (k *keyspaces) nextID() uint32 {
	last := k.skipped
	for id := range k.byID { // order-free: the maximum
		last = max(last, id)
	}
	if n := len(k.deleted); n > 0 {
		last = max(last, k.deleted[n-1].Last)
	}
	return last + 1
}

// skipIDs is for durable data that may lack the latest keyspaces. Their keys are still in the stores, so a
// new keyspace with such an ID would show them to another team, and its deletion would delete them.
func (k *keyspaces) skipIDs() Op {
	k.skipped = k.nextID() - 1 + skippedKeyspaces
	return Op{skippedKey, mustJSON(k.skipped)}
}

// divide computes the boundaries. Only those between two deleted keyspaces disappear.
func (k *keyspaces) divide() {
	k.boundaries = KeyspaceBoundaries(keyspace.Default)
	for id := range k.byID { // order-free: they are sorted below
		k.boundaries = append(k.boundaries, KeyspaceBoundaries(id)...)
	}
	for _, run := range k.deleted {
		for _, m := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
			start, end := run.Range(m)
			k.boundaries = append(k.boundaries, start, end)
		}
	}
	slices.SortFunc(k.boundaries, bytes.Compare)
	k.boundaries = slices.CompactFunc(k.boundaries, bytes.Equal)
}

// list returns all keyspaces by ID, the default one first.
func (k *keyspaces) list() (all []api.Keyspace) {
	if k.byID[keyspace.Default] == nil {
		all = append(all, api.Keyspace{ID: keyspace.Default, Name: keyspace.DefaultName, State: api.KeyspaceEnabled})
	}
	for _, id := range slices.Sorted(maps.Keys(k.byID)) {
		all = append(all, *k.byID[id])
	}
	return all
}

// KeyspaceBoundaries returns the keys at which regions must be divided for a keyspace.
func KeyspaceBoundaries(id uint32) (keys [][]byte) {
	for _, m := range []keyspace.Mode{keyspace.Raw, keyspace.Txn} {
		start, end := keyspace.Range(m, id)
		keys = append(keys, start, end)
	}
	return keys
}

// Keyspaces returns the cluster's keyspaces, by ID. A cluster that holds data of API version 1 has none. An
// unused one already has the default keyspace: clients look for it when they start, before the write that
// determines the cluster's kind of data.
func (t *Term) Keyspaces() []api.Keyspace {
	unused := t.data == "" && t.Bootstrapped()
	if t.data != registration.KeyspaceData && !unused {
		return nil
	}
	return t.spaces.list()
}

// toldKeyspaces returns the created keyspaces as stores receive them. One that is being created is not
// disabled: its first client may begin before the stores learn that it is enabled.
func (t *Term) toldKeyspaces() (list []registration.Keyspace) {
	for _, id := range slices.Sorted(maps.Keys(t.spaces.byID)) {
		s := t.spaces.byID[id]
		list = append(list, registration.Keyspace{
			ID: id, Name: s.Name, Disabled: s.State != api.KeyspaceEnabled && !s.Creating,
			Archived: s.State == api.KeyspaceArchived, Limits: s.Limits, Full: s.Full, Fragmented: s.Fragmented,
		})
	}
	return list
}

// divisions returns the keys inside [start, end) at which a keyspace begins or ends: a region must be split
// there.
func (t *Term) divisions(start, end []byte) [][]byte {
	if t.data != registration.KeyspaceData {
		return nil
	}
	all := t.spaces.boundaries
	from, found := slices.BinarySearchFunc(all, start, bytes.Compare)
	if found {
		from++
	}
	to := len(all)
	if len(end) > 0 {
		to, _ = slices.BinarySearchFunc(all, end, bytes.Compare)
	}
	return all[from:max(from, to)]
}

// findKeyspace returns the created keyspace with a name, or an error.
func (t *Term) findKeyspace(name string) (*api.Keyspace, error) {
	if name == keyspace.DefaultName {
		return nil, errors.New("cannot modify default keyspace's state or configuration")
	}
	for _, s := range t.spaces.byID { // order-free: names are unique
		if s.Name == name {
			return s, nil
		}
	}
	return nil, errors.Errorf("keyspace does not exist: %q", name)
}

// changeableKeyspace is findKeyspace for a change that a keyspace no longer allows once it is being deleted.
func (t *Term) changeableKeyspace(name string) (*api.Keyspace, error) {
	s, err := t.findKeyspace(name)
	if err == nil && s.State == api.KeyspaceArchived {
		return nil, errArchived(name)
	}
	return s, err
}

func errArchived(name string) error {
	return errors.Errorf("keyspace %q is being deleted, which cannot be undone: `shoal ctl keyspace show %s` shows how far that is",
		name, name)
}

func (t *Term) saveKeyspace(next api.Keyspace) *Save {
	return &Save{
		Ops:  []Op{keyspaceOp(next)},
		take: func(time.Time) { t.spaces.put(&next) },
	}
}

func keyspaceOp(s api.Keyspace) Op { return Op{keyspaceKey(s.ID), mustJSON(&s)} }

func keyspaceKey(id uint32) string { return fmt.Sprintf("%s%08d", keyspacePrefix, id) }

// CreateKeyspace begins to create a keyspace, or continues, and returns its ID. An unused cluster has
// keyspaces from then on.
func (t *Term) CreateKeyspace(q api.NewKeyspace, at Now) (id uint32, _ *Save, err error) {
	switch {
	case !t.Bootstrapped():
		return 0, nil, ErrNotBootstrapped
	case !keyspaceName.MatchString(q.Name):
		return 0, nil, errors.Errorf("%q cannot be the name of a keyspace: it must have 1 to 20 letters, digits, - and _", q.Name)
	case t.data == registration.TxnData && !t.dataChanges():
		return 0, nil, errors.New("this cluster holds transactional data of API version 1, and has no keyspaces: `shoal ctl data keyspaces` changes that")
	case t.data == registration.RawData:
		return 0, nil, errors.New("this cluster holds raw data of API version 1, and can have no keyspaces: " +
			registration.RawData.WayToChange())
	case t.dataChanges():
		return 0, nil, errors.New("the cluster is about to change its kind of data: try again in a minute")
	}
	if err := checkKeyspaceConfig(q.Config); err != nil {
		return 0, nil, err
	}
	if s, err := t.findKeyspace(q.Name); err == nil && s.Creating {
		return s.ID, nil, nil
	} else if err == nil && s.State == api.KeyspaceArchived {
		return 0, nil, errArchived(q.Name)
	} else if err == nil || q.Name == keyspace.DefaultName {
		return 0, nil, errors.Errorf("keyspace already exists: %q", q.Name)
	}
	if len(t.spaces.list()) > maxKeyspaces {
		return 0, nil, errors.Errorf("the cluster has %d keyspaces, and cannot have more", maxKeyspaces)
	}
	claim, err := t.claimData(registration.KeyspaceData)
	if err != nil {
		return 0, nil, err
	}
	if id = t.spaces.nextID(); id > keyspace.MaxID {
		return 0, nil, errors.New("the cluster has no more IDs for keyspaces")
	}
	save := t.saveKeyspace(api.Keyspace{
		ID: id, Name: q.Name, State: api.KeyspaceDisabled, Config: q.Config, Creating: true,
		CreatedAt: at.Wall.Unix(), StateChangedAt: at.Wall.Unix(), Origin: t.spaces.newOrigin(at),
	})
	if claim == nil {
		return id, save, nil
	}
	save.Ops = append(save.Ops, claim...)
	put := save.take
	save.take = func(now time.Time) {
		t.data = registration.KeyspaceData
		put(now)
	}
	return id, save, nil
}

func checkKeyspaceConfig(config map[string]string) error {
	if v, ok := config[gcManagement]; ok && v != "unified" {
		return errors.Errorf("%s is %q: gc works on all keyspaces together, which is \"unified\"", gcManagement, v)
	}
	return nil
}

// OpenKeyspace lets clients open a keyspace whose boundaries exist.
func (t *Term) OpenKeyspace(id uint32, at Now) (*Save, error) {
	s := t.spaces.byID[id]
	if s == nil || !s.Creating {
		return nil, nil // another caller has completed it
	}
	next := *s
	next.Creating, next.State, next.StateChangedAt = false, api.KeyspaceEnabled, at.Wall.Unix()
	return t.saveKeyspace(next), nil
}

// SetKeyspaceState enables or disables a keyspace, or begins to delete it.
func (t *Term) SetKeyspaceState(name string, state api.KeyspaceState, at Now) (*Save, error) {
	s, err := t.findKeyspace(name)
	switch {
	case err != nil:
		return nil, err
	case state != api.KeyspaceEnabled && state != api.KeyspaceDisabled && state != api.KeyspaceArchived:
		return nil, errors.Errorf("a keyspace cannot be set to %q: there are %s, %s and %s", state, api.KeyspaceEnabled,
			api.KeyspaceDisabled, api.KeyspaceArchived)
	case s.State == api.KeyspaceArchived && state != s.State:
		return nil, errArchived(name)
	case state == api.KeyspaceArchived && state != s.State:
		return t.archiveKeyspace(s, at)
	case s.Creating:
		return nil, errors.Errorf("keyspace %q is still being created: create it again to continue", name)
	case s.State == state:
		return nil, nil
	}
	next := *s
	next.State, next.StateChangedAt = state, at.Wall.Unix()
	return t.saveKeyspace(next), nil
}

// ConfigureKeyspace changes items of a keyspace's configuration, which only clients read. nil removes an
// item.
func (t *Term) ConfigureKeyspace(name string, change map[string]*string) (*Save, error) {
	s, err := t.changeableKeyspace(name)
	if err != nil {
		return nil, err
	}
	next := *s
	next.Config = make(map[string]string)
	maps.Copy(next.Config, s.Config)
	for item, value := range change { // order-free: each changes its own item
		delete(next.Config, item)
		if value != nil {
			next.Config[item] = *value
		}
	}
	if err := checkKeyspaceConfig(next.Config); err != nil {
		return nil, err
	}
	return t.saveKeyspace(next), nil
}

// recoveredKeyspaces restores the keyspaces from the records of stores, the latest last. Two records may seem
// equally recent. So a keyspace exists if any record has it, and a deletion counts if any record has it: the
// first error would give an ID out twice, and the second would serve a part of the deleted keys.
func recoveredKeyspaces(records []registration.Record) (ops []Op) {
	var deleted registration.KeyspaceIDs
	byID := make(map[uint32]registration.Keyspace)
	for _, r := range records {
		deleted = deleted.With(r.Heard.DeletedKeyspaces...)
		for _, k := range r.Heard.Keyspaces {
			if !byID[k.ID].Archived {
				byID[k.ID] = k
			}
		}
	}
	known, named := keyspaces{byID: make(map[uint32]*api.Keyspace), deleted: deleted}, make(map[string]bool)
	for _, id := range slices.Backward(slices.Sorted(maps.Keys(byID))) {
		k := byID[id]
		s := api.Keyspace{ID: id, Name: k.Name, State: api.KeyspaceEnabled, Limits: k.Limits, Full: k.Full}
		switch {
		case deleted.Has(id), named[k.Name]: // a later keyspace may have the name of a deleted or forgotten one
			continue
		case k.Archived:
			s.State = api.KeyspaceArchived
		case k.Disabled:
			s.State = api.KeyspaceDisabled
		}
		ops, known.byID[id], named[k.Name] = append(ops, keyspaceOp(s)), &s, true
	}
	hasKeyspaces := func(r registration.Record) bool { return r.Heard.Data == registration.KeyspaceData }
	if slices.ContainsFunc(records, hasKeyspaces) {
		ops = append(ops, known.skipIDs()) // clients use a new keyspace before the stores have recorded it
	}
	if len(deleted) > 0 {
		ops = append(ops, Op{deletedKey, mustJSON(deleted)})
	}
	return ops
}
