//go:build e2e

package compat

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal"
	"github.com/shoal-kv/shoal/proto/feature"
	httpgateway "github.com/shoal-kv/shoal/services/gateway"
	"github.com/shoal-kv/shoal/test/testkit/process"
)

// Stores of 0.5.0 cannot validate reads. Package shoal then locks the keys that it has read, and refuses to
// commit after a scan, because a fallback to snapshot isolation would allow write skew in silence.
func TestPackageShoalOnStoresThatCannotValidate(t *testing.T) {
	t.Parallel()
	all := feature.Releases()
	last := all[slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == "0.5.0" })]
	c := process.StartCluster(t, process.ReleaseBinary(t, last.Commit), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	read, copied, one := []byte("a"), []byte("b"), []byte("1")
	require.NoError(t, db.Put(ctx, read, one))

	runs := 0
	require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
		value, err := tx.Get(read)
		if runs++; runs == 1 {
			require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error { return tx.Add(read, 1) }))
		}
		return errors.Join(err, tx.Put(copied, value))
	}))
	value, err := db.Get(ctx, copied)
	require.NoError(t, err)
	require.Equal(t, "2", string(value), "a change of a key that was only read is a conflict")
	var values []string
	for row, err := range db.Scan(ctx, shoal.Range{}, shoal.Limit(5)) {
		require.NoError(t, err)
		values = append(values, string(row.Value))
	}
	require.Equal(t, []string{"2", "2"}, values, "such a store cannot read without a timestamp")

	scanAndPut := func(tx *shoal.Tx) error {
		for range tx.Scan(shoal.Range{}) { // the commit returns its errors
		}
		return tx.Put([]byte("c"), one)
	}
	err = db.Update(ctx, scanAndPut)
	require.ErrorIs(t, err, shoal.ErrUnsupported)
	require.ErrorContains(t, err, "upgrade all stores")
	_, err = db.Get(ctx, []byte("c"))
	require.ErrorIs(t, err, shoal.ErrNotFound)

	c.Stores[0].Stop()
	c.Stores[0].Bin = process.Binary(t)
	c.Stores[0].Start()
	require.NoError(t, db.Update(ctx, scanAndPut), "the same DB uses an upgraded store")
}

// Stores of 0.6.0 refuse Max and Min, so the client computes them.
func TestMaxAndMinOnStoresWithoutThem(t *testing.T) {
	t.Parallel()
	all := feature.Releases()
	last := all[slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == "0.6.0" })]
	c := process.StartCluster(t, process.ReleaseBinary(t, last.Commit), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 2*requestTimeout)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	for _, n := range []int64{5, 9, 2, 4} {
		require.NoError(t, db.Update(ctx, func(tx *shoal.Tx) error {
			return errors.Join(tx.Max([]byte("a"), n), tx.Min([]byte("b"), n))
		}))
	}
	var values []string
	for row, err := range db.Scan(ctx, shoal.Range{}) {
		require.NoError(t, err)
		values = append(values, string(row.Value))
	}
	require.Equal(t, []string{"9", "2"}, values)
}

func TestEmptyValuesWaitForTheUpgrade(t *testing.T) {
	t.Parallel()
	all, today := feature.Releases(), process.Binary(t)
	last := all[slices.IndexFunc(all, func(r feature.Release) bool { return r.Name == "0.6.0" })]
	c := process.StartCluster(t, process.ReleaseBinary(t, last.Commit), 1)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	db, err := shoal.Open(ctx, c.Endpoints(), shoal.Options{})
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	require.NoError(t, db.Put(ctx, []byte("first"), []byte("1")))
	g, err := httpgateway.Start(httpgateway.Options{Addr: "127.0.0.1:0", PD: c.PD()})
	require.NoError(t, err)
	defer g.Close()
	ctl := func(args ...string) ([]byte, error) {
		cmd := exec.CommandContext(ctx, today, append([]string{"ctl", "--pd", c.PD()}, args...)...)
		cmd.Stdin = strings.NewReader(`{"key":"k","value":""}`)
		return cmd.CombinedOutput()
	}
	writeEmptyValues := func(accepted bool) {
		check := func(succeeded bool, text string) {
			require.Equal(t, accepted, succeeded, text)
			require.Equal(t, !accepted, strings.Contains(text, "shoal ctl upgrade finish"), text)
		}
		err := db.Put(ctx, []byte("k"), nil, shoal.WithTTL(time.Hour))
		check(err == nil, fmt.Sprint(err))
		require.Equal(t, !accepted, errors.Is(err, shoal.ErrUnsupported))
		answer, status := c.Request(http.MethodPut, g.URL()+"/v1/keys/k", "")
		check(status == http.StatusNoContent, string(answer))
		require.Equal(t, !accepted, strings.Contains(string(answer), `"code":"unsupported"`))
		const load = "kv import - --format ndjson"
		for _, line := range []string{"kv put --read-as text k ", load, load + " --ingest", load + " --dry-run"} {
			out, err := ctl(strings.Split(line, " ")...)
			check(err == nil, string(out))
		}
		_, err = db.Get(ctx, []byte("k"))
		require.Equal(t, accepted, err == nil, err)
	}

	writeEmptyValues(false)
	for _, p := range c.Processes() {
		p.Stop()
		p.Bin = today
		p.Start()
	}
	c.WaitSettled()
	writeEmptyValues(false)
	require.Eventually(t, func() bool {
		_, err := ctl("upgrade", "finish")
		return err == nil
	}, time.Minute, 200*time.Millisecond)
	writeEmptyValues(true)
}
