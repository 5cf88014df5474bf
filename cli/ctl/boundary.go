package ctl

import (
	"bytes"
	"context"
	"encoding/hex"
	stderrors "errors"
	"regexp"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/kv/keys"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// A boundary is a boundary of a region or of a placement rule, in the form in which stores keep keys: raw
// keys unchanged, keys of transactions in memcomparable form. Arguments and tables have users' keys in both
// kinds of clusters. JSON has the boundaries themselves, as PD's answers do.

// keySpace converts between users' keys and boundaries, for the kind of data that the cluster holds.
type keySpace struct{ data registration.Data }

func keySpaceOf(ctx context.Context, pd *pdapi.Client) (keySpace, error) {
	cluster, err := pd.Cluster(ctx)
	return keySpace{cluster.Data}, err
}

// spaceToDivide is keySpaceOf for a command that creates boundaries. In an unused cluster, they get the form
// of the keys that the first write will have.
func (o *options) spaceToDivide(ctx context.Context, in scope) (space keySpace, err error) {
	if in.keyspace != "" {
		return keySpace{registration.KeyspaceData}, nil
	}
	if space.data, err = o.heldData(ctx); err == nil {
		space.data, err = o.dataFor(ctx, space.data, in.chosen)
	}
	return space, err
}

// boundary returns the boundary at a user's key. An empty key means that there is no boundary.
func (s keySpace) boundary(key []byte) []byte {
	if !s.data.HasTransactions() || len(key) == 0 {
		return key
	}
	return keys.EncodeBytes(nil, key)
}

// userKey returns the user's key at a boundary. It returns the boundary itself and false if the cluster has
// transactions and the boundary is not a complete key. An unused cluster can already have boundaries in the
// form for transactions.
func (s keySpace) userKey(boundary []byte) ([]byte, bool) {
	if s.data == registration.RawData || len(boundary) == 0 {
		return boundary, true
	}
	key, rest, err := keys.DecodeBytes(nil, boundary)
	if err == nil && len(rest) == 0 {
		return key, true
	}
	return boundary, !s.data.HasTransactions()
}

// borderForm formats boundaries for tables.
type borderForm struct {
	form.KeyForm
	keySpace
	// prefix is that of the command's --keyspace, whose keys are shown as that command reads them.
	prefix []byte
}

// borderFormOf returns the form for the cluster's boundaries.
func borderFormOf(ctx context.Context, pd *pdapi.Client, f form.KeyForm) (borderForm, error) {
	space, err := keySpaceOf(ctx, pd)
	return borderForm{KeyForm: f, keySpace: space}, err
}

// borderForm is borderFormOf for the regions of a scope.
func (s *scope) borderForm(ctx context.Context, o *options, pd *pdapi.Client, f form.KeyForm) (borderForm, error) {
	out, err := borderFormOf(ctx, pd, f)
	if err != nil {
		return out, err
	}
	return s.narrow(ctx, o, out)
}

// narrow makes a form show the keys of the scope's keyspace without their prefix.
func (s *scope) narrow(ctx context.Context, o *options, out borderForm) (borderForm, error) {
	if s.keyspace == "" {
		return out, nil
	}
	all, err := s.whole(ctx, o)
	out.prefix = all.Start
	return out, err
}

// storedAs precedes a boundary that is not a user's key.
const storedAs = "(stored as) "

// show returns the user's key at a boundary, between quotes.
func (f borderForm) show(boundary []byte, quote string) string {
	key, whole := f.userKey(boundary)
	if own, ok := bytes.CutPrefix(key, f.prefix); ok && whole && len(own) > 0 {
		key = own
	} else if whole && len(f.prefix) > 0 {
		return "(edge of the keyspace)"
	}
	shown := quote + f.Show(key) + quote
	if !whole {
		return storedAs + shown
	}
	return shown
}

// cell is show for a column of a table: it returns none, in brackets, for a missing boundary.
func (f borderForm) cell(boundary []byte, none string) string {
	if len(boundary) == 0 {
		return "(" + none + ")"
	}
	return f.show(boundary, "")
}

// regions returns what -o json prints about regions. In a cluster with transactions this includes the users'
// keys at the boundaries.
func (s keySpace) regions(list []api.Region) []shownRegion {
	all := shown[[]shownRegion](list)
	for i := range all {
		r := &all[i]
		r.UserStart, r.UserEnd = s.shownKey(r.StartKey), s.shownKey(r.EndKey)
	}
	return all
}

func (s keySpace) region(r api.Region) shownRegion { return s.regions([]api.Region{r})[0] }

func (s keySpace) shownKey(boundary api.Key) api.Key {
	if key, whole := s.userKey(boundary); whole && s.data.HasTransactions() {
		return key
	}
	return nil
}

// encodedKey matches keys of transactions in the scheduler's sentences, which contain boundaries as
// hexadecimal digits: groups of nine bytes.
var encodedKey = regexp.MustCompile(`\b(?:[0-9A-F]{18})+\b`)

// sentence replaces the boundaries in a sentence of the scheduler by users' keys.
func (s keySpace) sentence(text string) string {
	if !s.data.HasTransactions() {
		return text
	}
	return encodedKey.ReplaceAllStringFunc(text, func(digits string) string {
		boundary, err := hex.DecodeString(digits)
		if key, whole := s.userKey(boundary); err == nil && whole {
			return "'" + form.Auto.Show(key) + "'"
		}
		return digits
	})
}

// refusal replaces the boundaries in the scheduler's error by users' keys.
func refusal(ctx context.Context, pd *pdapi.Client, err error) error {
	var refused *pdapi.Error
	if stderrors.As(err, &refused) && encodedKey.MatchString(refused.Message) {
		if space, failed := keySpaceOf(ctx, pd); failed == nil {
			refused.Message = space.sentence(refused.Message)
		}
	}
	return err
}
