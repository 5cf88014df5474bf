package backup

import (
	"bytes"
	"context"
	"encoding/json"
	stderrors "errors"
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pingcap/errors"

	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/proto/access"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/services/backup/storage"
)

// Each backup has the cluster's settings in cluster.json, and its log or service adds cluster-TIMESTAMP.json
// after each change. A restore takes the newest copy, whatever moment it restores: a revoked grant must not
// return.
//
// To save something more, add a field to Settings and an entry to sections. A reader ignores the fields that
// it does not know, and a field that is missing in an older copy must mean "change nothing".

const settingsName = "cluster.json"

var settingsCopy = regexp.MustCompile(`^cluster-\d{20}\.json$`)

// Settings are what administrators have set in a cluster, without anything that names a store or an address.
type Settings struct {
	Cluster   uint64 `json:"cluster"`
	Timestamp uint64 `json:"timestamp"`
	// Keyspaces give names to the IDs in the ranges of rules.
	Keyspaces []api.Keyspace `json:"keyspaces,omitempty"`
	// Config has the scheduler's changeable settings, by SECTION.KEY.
	Config    map[string]any   `json:"config,omitempty"`
	Placement []api.RuleBundle `json:"placement,omitempty"`
	Access    access.Table     `json:"access"`
}

// section is a part of the settings, which a user names in --with.
type section struct {
	name string
	// read adds the cluster's present settings to s.
	read func(c *Cluster, ctx context.Context, s *Settings) error
	// compare returns what a restore would change.
	compare func(t *transfer) change
}

// sections are applied in this order. The default rule follows the configuration, and after the grants the
// caller may have fewer rights.
var sections = []section{
	{"config", (*Cluster).readConfig, (*transfer).config},
	{"placement", (*Cluster).readPlacement, (*transfer).placement},
	{grantsSection, (*Cluster).readGrants, (*transfer).grants},
}

const grantsSection = "grants"

// Sections returns the names of the parts of the settings.
func Sections() (names []string) {
	for _, s := range sections {
		names = append(names, s.name)
	}
	return names
}

// readSettings returns the cluster's present settings.
func (c *Cluster) readSettings(ctx context.Context) (s *Settings, err error) {
	s = &Settings{Cluster: c.id}
	if s.Timestamp, err = c.timestamp(ctx); err != nil {
		return nil, err
	}
	cluster, err := c.pd.Cluster(ctx)
	if err == nil && cluster.Data == registration.KeyspaceData {
		s.Keyspaces, err = c.allKeyspaces(ctx)
	}
	for i := 0; i < len(sections) && err == nil; i++ {
		err = sections[i].read(c, ctx, s)
	}
	return s, err
}

// equal reports whether two copies differ only in their timestamps. o may be nil.
func (s *Settings) equal(o *Settings) bool {
	if o == nil {
		return false
	}
	same := *o
	same.Timestamp = s.Timestamp
	return sameJSON(s, &same)
}

func sameJSON(a, b any) bool {
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}

func (s *Settings) copyName() string { return fmt.Sprintf("cluster-%020d.json", s.Timestamp) }

func (s *Settings) write(ctx context.Context, place *storage.Place, name string) error {
	text, err := seal(s)
	if err != nil {
		return err
	}
	err = place.Create(ctx, name, text)
	switch {
	case !stderrors.Is(err, fs.ErrExist):
		return err
	case name == settingsName: // an earlier run has written it
		return s.write(ctx, place, s.copyName())
	}
	return nil // the answer was lost
}

// replace adds s to a backup unless it equals the saved copy, and returns the backup's newest copy.
func (s *Settings) replace(ctx context.Context, place *storage.Place, saved *Settings) (*Settings, error) {
	if s.equal(saved) {
		return saved, nil
	}
	if err := s.write(ctx, place, s.copyName()); err != nil {
		return saved, err
	}
	return s, nil
}

// saveSettings adds the present settings to a backup.
func (c *Cluster) saveSettings(ctx context.Context, place *storage.Place) error {
	s, err := c.readSettings(ctx)
	if err != nil {
		return err
	}
	return s.write(ctx, place, settingsName)
}

// NewestSettings returns the newest settings in some backups. It returns nil if all are of an earlier
// release.
func NewestSettings(ctx context.Context, backups ...*Manifest) (newest *Settings, err error) {
	for _, m := range backups {
		var objects []storage.Object
		if o, found := find(m.listing, settingsName); found {
			objects = append(objects, o)
		} else if m.Format >= format {
			return nil, errors.Errorf("the backup is damaged: the file %s is missing", m.place.Path(settingsName))
		}
		for _, o := range slices.Backward(m.listing) {
			if settingsCopy.MatchString(o.Name) {
				objects = append(objects, o)
				break
			}
		}
		for _, o := range objects {
			s := new(Settings)
			err := readObject(ctx, m.place, o, func(text []byte) error {
				err := unseal(text, s)
				if err == nil && (s.Cluster != m.Cluster || o.Name != settingsName && o.Name != s.copyName()) {
					return errors.Errorf("it was written for cluster %d at timestamp %d", s.Cluster, s.Timestamp)
				}
				return err
			})
			if err != nil {
				return nil, err
			}
			if newest == nil || s.Timestamp > newest.Timestamp {
				newest = s
			}
		}
	}
	return newest, nil
}

// SettingsOptions determine which settings a restore applies.
type SettingsOptions struct {
	// Saved is nil for a backup of an earlier release.
	Saved *Settings
	// With are the sections to apply, and Without those to leave as they are. If another section differs, the
	// restore of a whole cluster is refused, and that of a keyspace passes the differences to Note.
	With, Without []string
	Note          func(text string)
}

// transfer compares the saved settings with those of the cluster that gets the rows.
type transfer struct {
	*Cluster
	saved, present *Settings
	stores         []api.Store
	// kinds is the cluster's security.cert-name. It is known only if the restore applies grants.
	kinds []string
	// If into is not empty, the restore loads only this keyspace, with the rows of the keyspace from, or of API
	// version 1 if from is empty. The settings of other keyspaces then remain.
	from, into string
	// ids are the IDs of the keyspaces that the cluster has during the restore, by name.
	ids map[string]uint32
}

// change is what a restore would change in a section.
type change struct {
	// what names the differences for the user; there are none if it is empty.
	what []string
	// optional is set if a restore without the change drops nothing that an administrator has set in the
	// section.
	optional bool
	// refusal is the reason why the change must not be made, or nil.
	refusal error
	apply   func(ctx context.Context) error
}

// newTransfer reads the cluster's settings. Keyspaces that the restore will create count with their saved
// IDs.
func (r *restoring) newTransfer(ctx context.Context) (t *transfer, err error) {
	t = &transfer{Cluster: r.Cluster, saved: r.Settings.Saved, into: r.Keyspace, ids: make(map[string]uint32)}
	if m := r.chain[0]; m.prefixed() {
		t.from = r.Keyspace
	} else {
		t.from = m.Keyspace
	}
	for _, k := range r.wanted() {
		t.ids[k.Name] = k.ID
	}
	maps.Copy(t.ids, r.ids)
	if t.present, err = r.readSettings(ctx); err != nil {
		return nil, err
	}
	if r.conn.Options().Files.Cert != "" && slices.Contains(r.Settings.With, grantsSection) {
		if t.kinds, err = r.nameKinds(ctx); err != nil {
			return nil, err
		}
	}
	t.stores, err = r.pd.Stores(ctx)
	return t, err
}

// checkSettings returns an error if settings cannot be applied, or if the rows would lose their protection.
func (r *restoring) checkSettings(ctx context.Context) error {
	o := &r.Settings
	if o.Saved == nil && len(o.With) > 0 {
		return errors.New("the backup is of an earlier release, and has no grants, placement rules or settings: leave --with out")
	}
	if o.Saved == nil {
		return nil
	}
	t, err := r.newTransfer(ctx)
	if err != nil {
		return err
	}
	if err := o.checkProtection(t.present, r.Keyspace == ""); err != nil {
		return err
	}
	return o.checkSections(t)
}

// checkSections returns an error if a chosen section cannot be applied. For a whole cluster, the user must
// also decide about each section that differs: to drop it may leave three replicas in one zone in place of
// five in three zones, and to apply it may undo what was set for this cluster.
func (o *SettingsOptions) checkSections(t *transfer) error {
	var undecided, differences []string
	for _, s := range sections {
		switch c := s.compare(t); {
		case len(c.what) == 0 || slices.Contains(o.Without, s.name):
		case slices.Contains(o.With, s.name) && c.refusal != nil:
			return errors.Annotatef(c.refusal, "--with %s is refused, and nothing is restored", s.name)
		case !slices.Contains(o.With, s.name) && t.into == "" && !c.optional:
			undecided, differences = append(undecided, s.name), append(differences, s.name+": "+some(c.what))
		}
	}
	if len(undecided) == 0 {
		return nil
	}
	return errors.Errorf("nothing is restored, because the saved settings differ from this cluster's (%s): "+
		"add --with %s to restore them, or --without %[2]s to keep this cluster's", strings.Join(differences, "; "),
		strings.Join(undecided, ","))
}

// checkProtection returns an error if everybody could read rows that grants have protected. whole is set if
// the restore may change the mode of the whole cluster.
func (o *SettingsOptions) checkProtection(present *Settings, whole bool) error {
	const exposed = "the cluster of the backup enforced grants, and this one does not: "
	switch {
	case o.Saved == nil || o.Saved.Access.Mode != access.Enforced || present.Access.Mode == access.Enforced:
	case slices.Contains(o.Without, grantsSection):
	case !whole:
		return errors.New(exposed + "first run `shoal ctl access grant NAME admin` for your certificate, " +
			"`shoal ctl access audit` and `shoal ctl access enforce`, or accept that with --without grants")
	case !slices.Contains(o.With, grantsSection):
		return errors.New(exposed + "restore them with --with grants, or accept that with --without grants")
	}
	return nil
}

// applySettings applies the sections that the user has chosen, and reports the differences in the others.
func (r *restoring) applySettings(ctx context.Context) error {
	o := &r.Settings
	if o.Saved == nil {
		return nil
	}
	for _, s := range sections {
		t, err := r.newTransfer(ctx) // the section before may have changed this one
		if err != nil {
			return err
		}
		switch c := s.compare(t); {
		case len(c.what) == 0 || slices.Contains(o.Without, s.name):
		case !slices.Contains(o.With, s.name) && c.optional:
		case !slices.Contains(o.With, s.name):
			o.Note(fmt.Sprintf("--with %s would restore what differs from this cluster: %s", s.name, some(c.what)))
		default:
			r.Step(fmt.Sprintf("restoring %s: %s", s.name, some(c.what)))
			if err = c.refusal; err == nil {
				err = c.apply(ctx)
			}
			if err != nil {
				return errors.Annotatef(err, "--with %s has failed, and no row is loaded by this run", s.name)
			}
		}
	}
	return nil
}

// some returns the first items of a list.
func some(items []string) string {
	const most = 10
	text := strings.Join(items[:min(most, len(items))], ", ")
	if len(items) > most {
		text += fmt.Sprintf(", and %d more", len(items)-most)
	}
	return form.Printable(text)
}
