package ctl

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/docker/go-units"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/proto/registration"
	"github.com/shoal-kv/shoal/scheduler/api"
)

func keyspaceLimitCommand(opts *options) *cobra.Command {
	var change api.LimitKeyspace
	cmd := oneKeyspace(opts, "limit", "Limit the space and the rates of a keyspace",
		`Limit the space and the rates of a keyspace.

The limits that you do not name stay as they are, and 0 removes one. Every store
knows the change within about ten seconds.

--space is for the whole keyspace: one replica, with old versions, before
compression. A full keyspace refuses writes that add data, until it is below 95 %.

The rates apply IN EACH STORE: a keyspace whose load is spread over three stores
gets three times as much. Clients repeat the requests above a rate, so they
become slower. A commit that has begun to write passes as a whole, and the keyspace
pays off the debt afterwards. While a debt exceeds ten seconds, a commit of several
requests may fail with an error that names the limit. Requests that end
transactions are never limited.`,
		func(pd *pdapi.Client, ctx context.Context, name string) (api.Keyspace, error) {
			return pd.LimitKeyspace(ctx, name, change)
		})
	cmd.Example = `  shoal ctl keyspace limit shop --space 100GiB --requests 5000
  shoal ctl keyspace limit shop --read-bandwidth 50MiB --write-bandwidth 10MiB
  shoal ctl keyspace limit shop --requests 0`
	flags := cmd.Flags()
	flags.Var(limitFlag{&change.Space, true}, "space", "the quota, such as 100GiB")
	flags.Var(limitFlag{&change.Requests, false}, "requests", "requests per second in each store; a batch counts its keys")
	flags.Var(limitFlag{&change.ReadBandwidth, true}, "read-bandwidth", "bytes per second that each store returns")
	flags.Var(limitFlag{&change.WriteBandwidth, true}, "write-bandwidth", "bytes per second that each store accepts")
	cmd.MarkFlagsOneRequired("space", "requests", "read-bandwidth", "write-bandwidth")
	return cmd
}

// limitFlag is a number or a size that is nil unless the user gives it.
type limitFlag struct {
	to   **uint64
	size bool
}

func (f limitFlag) String() string {
	if f.to == nil || *f.to == nil {
		return ""
	}
	return strconv.FormatUint(**f.to, 10)
}

func (f limitFlag) Type() string {
	if f.size {
		return "size"
	}
	return "number"
}

func (f limitFlag) Set(word string) error {
	word = strings.TrimSuffix(strings.TrimSuffix(word, "/s"), " requests") // as ratesText prints it
	n, err := strconv.ParseUint(word, 10, 63)
	if err != nil && !f.size {
		return errors.New("it must be a whole number, or 0 for no limit")
	}
	if err != nil {
		// A fraction of a byte would remove the limit, and an overflow would set any.
		size, err := units.RAMInBytes(word)
		if err != nil || size < 0 || size == math.MaxInt64 || size == 0 && strings.ContainsAny(word, "123456789") {
			return errors.New("it must be a size such as 512KiB, 10MiB or 1.5TiB, or 0 for no limit")
		}
		n = uint64(size)
	}
	*f.to = &n
	return nil
}

// ratesText describes the rates of a keyspace; empty without any.
func ratesText(l registration.KeyspaceLimits) string {
	var parts []string
	if l.Requests > 0 {
		parts = append(parts, fmt.Sprintf("%d requests/s", l.Requests))
	}
	if l.ReadBandwidth > 0 {
		parts = append(parts, "reads "+bytesSize(float64(l.ReadBandwidth))+"/s")
	}
	if l.WriteBandwidth > 0 {
		parts = append(parts, "writes "+bytesSize(float64(l.WriteBandwidth))+"/s")
	}
	return strings.Join(parts, "\n")
}
