package ctl

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/pingcap/errors"
	"github.com/spf13/cobra"

	"github.com/shoal-kv/shoal/client/pdapi"
	"github.com/shoal-kv/shoal/internal/form"
	"github.com/shoal-kv/shoal/internal/wait"
	"github.com/shoal-kv/shoal/proto/consistency"
	"github.com/shoal-kv/shoal/rpc"
	"github.com/shoal-kv/shoal/scheduler/api"
)

// replica is one store's report on its peer of a region.
type replica struct {
	StoreID  uint64 `json:"store_id"`
	PeerID   uint64 `json:"peer_id"`
	IsLeader bool   `json:"is_leader"`
	Term     uint64 `json:"term,omitempty"`
	// Error is why the store did not report.
	Error string `json:"error,omitempty"`
	// Closed is the state of the region's closed timestamp, nil if there is none.
	Closed *closedState `json:"closed,omitempty"`
	Peer   struct {
		Log struct {
			Truncated uint64 `json:"truncated"`
			Applied   uint64 `json:"applied"`
			Committed uint64 `json:"committed"`
			Last      uint64 `json:"last"`
			Bytes     uint64 `json:"bytes"`
		} `json:"log"`
		Followers []struct {
			PeerID   uint64 `json:"peer_id"`
			State    string `json:"state"`
			Match    uint64 `json:"match"`
			Lag      uint64 `json:"lag"`
			Snapshot uint64 `json:"snapshot,omitempty"`
		} `json:"followers,omitempty"`
		Consistency struct {
			Asked uint64 `json:"asked"`
			Index uint64 `json:"index"`
			Hash  string `json:"hash"`
			// Copied is true if the replica is a copy that no comparison has confirmed.
			Copied bool `json:"copied,omitempty"`
			// Differs is true if the last comparison found that the replica differs from its leader's.
			Differs bool `json:"differs,omitempty"`
		} `json:"consistency"`
		Damaged  string `json:"damaged,omitempty"`
		Snapshot struct {
			Installing uint64 `json:"installing,omitempty"`
		} `json:"snapshot"`
		// MergeInto is the target region of the merge for which this region is frozen.
		MergeInto uint64 `json:"merge_into,omitempty"`
	} `json:"peer"`
}

// statusServers are the status servers of all stores.
type statusServers struct {
	addresses map[uint64]string
	security  rpc.Security
	http      *http.Client
}

func findStatusServers(ctx context.Context, pd *pdapi.Client) (statusServers, error) {
	stores, err := pd.Stores(ctx)
	if err != nil {
		return statusServers{}, err
	}
	servers := statusServers{make(map[uint64]string), pd.Security(), pd.HTTPClient()}
	for _, s := range stores {
		servers.addresses[s.Store.Id] = s.Store.StatusAddress
	}
	return servers, nil
}

// call sends a request to one store. If the store refuses, the error is the store's own text.
func (s statusServers) call(ctx context.Context, method string, store uint64, path string, into any) error {
	return s.send(ctx, method, store, path, nil, into)
}

// send is call with a request body, which it encodes as JSON; nil means no body.
func (s statusServers) send(ctx context.Context, method string, store uint64, path string, message, into any) error {
	address := s.addresses[store]
	if address == "" {
		return errors.Errorf("store %d has no status server", store)
	}
	var sent io.Reader
	if message != nil {
		text, err := json.Marshal(message)
		if err != nil {
			return errors.Trace(err)
		}
		sent = bytes.NewReader(text)
	}
	req, err := http.NewRequestWithContext(ctx, method, s.security.URL(address)+path, sent)
	if err != nil {
		return errors.Trace(err)
	}
	res, err := s.http.Do(req)
	if err != nil {
		return errors.Annotatef(err, "store %d", store)
	}
	defer res.Body.Close() // only read from
	body, err := io.ReadAll(res.Body)
	if err != nil {
		return errors.Annotatef(err, "store %d", store)
	}
	if res.StatusCode != http.StatusOK {
		return errors.Errorf("store %d: %s", store, strings.TrimSpace(string(body)))
	}
	if into == nil {
		return nil
	}
	return errors.Annotatef(json.Unmarshal(body, into), "store %d: %s", store, path)
}

// answerOfStore limits the wait for one store, so that a store that hangs does not delay the other answers.
const answerOfStore = 3 * time.Second

// replicas asks all stores of a region for their peers, concurrently.
func (s statusServers) replicas(ctx context.Context, r api.Region) []replica {
	ctx, cancel := context.WithTimeout(ctx, answerOfStore)
	defer cancel()
	list := make([]replica, len(r.Peers))
	var asking sync.WaitGroup
	for i, p := range r.Peers {
		asking.Go(func() {
			if err := s.call(ctx, http.MethodGet, p.StoreID, fmt.Sprintf("/region/%d", r.ID), &list[i]); err != nil {
				list[i].Error = err.Error()
			}
			list[i].StoreID, list[i].PeerID = p.StoreID, p.ID
		})
	}
	asking.Wait()
	return list
}

// leaderOf returns the replica that reports to be the leader. If there are several, it returns the one with
// the latest term.
func leaderOf(list []replica) (leader *replica) {
	for i := range list {
		if r := &list[i]; r.Error == "" && r.IsLeader && (leader == nil || r.Term > leader.Term) {
			leader = r
		}
	}
	return leader
}

// replicaRows shows each store's report on its own peer, and the leader's report on the others.
func replicaRows(t table.Writer, region api.Region, list []replica) {
	head(t, "store>", "peer>", "role", "applied>", "committed>", "log", "log size>", "follows")
	var notes []string // shown below the table, where they have room
	follows := make(map[uint64]string)
	for _, r := range list {
		for _, f := range r.Peer.Followers {
			follows[f.PeerID] = fmt.Sprintf("%s, lag %d", strings.ToLower(f.State), f.Lag)
			if f.Snapshot > 0 {
				follows[f.PeerID] += fmt.Sprintf(", snapshot %d", f.Snapshot)
			}
		}
	}
	for i, r := range list {
		role := "follower"
		if name := strings.ToLower(region.Peers[i].RoleName); name != "" && name != "voter" {
			role = name
		}
		if r.IsLeader {
			role = "leader"
		}
		log := r.Peer.Log
		if r.Error != "" {
			t.AppendRow(table.Row{r.StoreID, r.PeerID, role, "", "", "", "", follows[r.PeerID]})
			notes = append(notes, r.Error)
			continue
		}
		switch {
		case r.Peer.Damaged != "":
			notes = append(notes, fmt.Sprintf("store %d: damaged: %s", r.StoreID, r.Peer.Damaged))
		case r.Peer.Consistency.Differs:
			notes = append(notes, fmt.Sprintf("store %d: differs from the leader: consistency-check finds out which is wrong",
				r.StoreID))
		}
		t.AppendRow(table.Row{
			r.StoreID, r.PeerID, role, log.Applied, log.Committed, fmt.Sprintf("%d…%d", log.Truncated+1, log.Last),
			bytesSize(float64(log.Bytes)),
			follows[r.PeerID],
		})
	}
	t.SetCaption("%s", strings.Join(notes, "\n"))
}

const allEqual = "equal"

// comparison is the result of comparing one region's replicas.
type comparison struct {
	RegionID uint64    `json:"region_id"`
	Index    uint64    `json:"index"`
	Verdict  string    `json:"verdict"`
	Odd      []uint64  `json:"odd_stores,omitempty"`
	Replicas []replica `json:"replicas,omitempty"`
	// sound is set if all replicas have answered, and are equal or were rebuilt.
	sound bool
}

func consistencyCommand(opts *options) *cobra.Command {
	var all, repair, history bool
	cmd := &cobra.Command{
		Use:   "consistency-check [REGION]",
		Short: "Compare the replicas of a region, or of all; show those that differed",
		Long: `Compare the replicas of a region, or of all.

Every replica hashes what it holds at the same place of the region's log. With
--repair a replica that differs from the majority serves no request from then on,
and its data is replaced by that of the others. A replica that was copied from another
one since they last agreed does not count towards that majority.

--timeout applies to each region. The command fails unless all replicas have answered,
and are equal or were rebuilt. After Ctrl-C, it prints the verdicts so far, and fails.

Stores compare all replicas by themselves once a day, and rebuild one that is
not like the majority. --history shows the replicas that differed, between which
keys, and what became of them, since each store's start. It fails if a store does not
answer, or a replica still differs.`,
		Example: `  shoal ctl consistency-check 2
  shoal ctl consistency-check --all
  shoal ctl consistency-check 2 --repair
  shoal ctl consistency-check --history
  shoal ctl store config set raftstore.consistency-auto-repair false`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: opts.complete(regionIDs),
		RunE: func(cmd *cobra.Command, args []string) error {
			if history {
				return opts.ask(cmd, args, func(ctx context.Context, pd *pdapi.Client, id uint64) error {
					return opts.showDifferences(ctx, cmd, pd, id)
				})
			}
			if all == (len(args) > 0) {
				return errors.New("either the ID of a region or --all")
			}
			return opts.checkConsistency(cmd, args, repair)
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "all regions, one after the other")
	cmd.Flags().BoolVar(&repair, "repair", false, "rebuild a replica that the majority does not agree with")
	cmd.Flags().BoolVar(&history, "history", false, "compare nothing: show the replicas that differed, of one region or all")
	cmd.MarkFlagsMutuallyExclusive("history", "all")
	cmd.MarkFlagsMutuallyExclusive("history", "repair")
	return cmd
}

func comparisonRows(t table.Writer, list []comparison) {
	t.AppendHeader(table.Row{"region", "index", "verdict", "store: hash"})
	for _, c := range list {
		var hashes []string
		for _, r := range c.Replicas {
			word := r.Peer.Consistency.Hash
			switch {
			case r.Peer.Damaged != "":
				word = "damaged"
			case r.Error != "":
				word = "no answer"
			case r.Peer.Consistency.Index != c.Index:
				word = "no hash yet"
			}
			hashes = append(hashes, fmt.Sprintf("%d: %s", r.StoreID, word))
		}
		t.AppendRow(table.Row{c.RegionID, c.Index, c.Verdict, strings.Join(hashes, ", ")})
	}
}

// checkConsistency compares the replicas of the region in args, or of all regions, and prints the verdicts.
// After Ctrl-C it prints the verdicts that are complete, and fails.
func (o *options) checkConsistency(cmd *cobra.Command, args []string, repair bool) error {
	ctx, stop := o.interruptible(cmd)
	defer stop()
	check := consistencyCheck{timeout: o.timeout, repair: repair}
	if err := o.ask(cmd, args, check.findRegions); err != nil {
		return err
	}
	found := check.run(ctx, cmd.ErrOrStderr())
	if err := o.print(cmd.OutOrStdout(), found, func(t table.Writer) { comparisonRows(t, found) }); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errors.Errorf("interrupted after %d of %s", len(found), form.Count(len(check.regions), "region"))
	}
	if bad := slices.DeleteFunc(found, func(c comparison) bool { return c.sound }); len(bad) > 0 {
		return errors.Errorf("the replicas of %s are not known to be equal; region %d: %s",
			form.Count(len(bad), "region"), bad[0].RegionID, bad[0].Verdict)
	}
	return nil
}

// consistencyCheck compares the replicas of several regions, one region after the other.
type consistencyCheck struct {
	pd      *pdapi.Client
	servers statusServers
	regions []api.Region
	// timeout applies to each region, so that a check of many regions can finish.
	timeout time.Duration
	repair  bool
}

// findRegions selects the region with the given ID, or all regions if id is 0.
func (k *consistencyCheck) findRegions(ctx context.Context, pd *pdapi.Client, id uint64) (err error) {
	k.pd = pd
	if k.servers, err = findStatusServers(ctx, pd); err != nil {
		return err
	}
	if id == 0 {
		k.regions, err = pd.Regions(ctx)
		return err
	}
	r, err := pd.Region(ctx, id)
	if err != nil {
		return unknown(err, "region", id)
	}
	k.regions = []api.Region{r}
	return nil
}

// run returns the comparisons that have a verdict when ctx ends.
func (k *consistencyCheck) run(ctx context.Context, progress io.Writer) []comparison {
	if len(k.regions) <= 1 {
		progress = io.Discard
	}
	defer fmt.Fprintln(progress)
	found := make([]comparison, 0, len(k.regions))
	for i, r := range k.regions {
		fmt.Fprintf(progress, "\rcomparing %d of %d regions", i+1, len(k.regions))
		c := k.checkRegion(ctx, r)
		interrupted := ctx.Err() != nil
		if !interrupted || len(c.Odd) > 0 { // a repair of the odd replica may have begun
			found = append(found, c)
		}
		if interrupted {
			break
		}
	}
	return found
}

func (k *consistencyCheck) checkRegion(ctx context.Context, r api.Region) comparison {
	ctx, cancel := context.WithTimeout(ctx, k.timeout)
	defer cancel()
	if present, err := k.pd.Region(ctx, r.ID); err == nil { // its peers may have moved since the list was made
		r = present
	}
	c := k.servers.compare(ctx, r)
	if k.repair && len(c.Odd) > 0 {
		complete := c.judge()
		c.Verdict, c.sound = k.servers.repair(ctx, r, c)
		c.sound = c.sound && complete
	}
	return c
}

// begin asks the leader of a region to start a comparison, and returns the least index that the comparison
// can have. The scheduler may not know the current leader yet, so after a refusal begin asks the region's
// stores for it. If a majority answers and none of them leads, there is an election, and begin asks again.
func (s statusServers) begin(ctx context.Context, r api.Region) (least uint64, err error) {
	at := func(store uint64) error {
		var before replica
		path := fmt.Sprintf("/region/%d", r.ID)
		if err := s.call(ctx, http.MethodGet, store, path, &before); err != nil {
			return err
		}
		least = before.Peer.Log.Applied + 1
		return s.call(ctx, http.MethodPost, store, path+"/consistency-check", nil)
	}
	err = errors.New("the region has no leader")
	if r.Leader != nil {
		err = at(r.Leader.StoreID)
	}
	for asked := uint64(0); err != nil; {
		list := s.replicas(ctx, r)
		leader := leaderOf(list)
		switch {
		case leader != nil && leader.StoreID != asked:
			asked = leader.StoreID
			err = at(asked)
		case leader != nil || 2*answers(list) <= len(list) || !wait.Sleep(ctx, lookAgain):
			return 0, err
		}
	}
	return least, nil
}

// answers returns the number of replicas whose stores have reported.
func answers(list []replica) (n int) {
	for _, r := range list {
		if r.Error == "" {
			n++
		}
	}
	return n
}

// lookAgain is the interval between two requests for the replicas of a region.
const lookAgain = 50 * time.Millisecond

// compare starts a comparison. It waits until every replica has its hash, or until the timeout.
func (s statusServers) compare(ctx context.Context, r api.Region) comparison {
	// The leader answers before its report shows the new comparison. Until then, all replicas report the hashes
	// of the previous one, which must not be judged.
	least, err := s.begin(ctx, r)
	c := comparison{RegionID: r.ID, Index: least}
	if err != nil {
		c.Verdict = err.Error()
		return c
	}
	for {
		list := s.replicas(context.WithoutCancel(ctx), r)
		for _, one := range list {
			c.Index = max(c.Index, one.Peer.Consistency.Asked)
		}
		c.Replicas = list
		if c.judge() || ctx.Err() != nil {
			c.sound = c.Verdict == allEqual
			return c
		}
		wait.Sleep(ctx, lookAgain)
	}
}

// judge interprets the replicas' hashes; it returns false while a missing hash may still arrive.
func (c *comparison) judge() bool {
	var votes []consistency.Vote[string]
	complete := true
	for _, r := range c.Replicas {
		switch {
		case r.Peer.Damaged != "":
		case r.Error != "" || r.Peer.Consistency.Index != c.Index:
			complete = false
		default:
			votes = append(votes, consistency.Vote[string]{Hash: r.Peer.Consistency.Hash, Copied: r.Peer.Consistency.Copied})
		}
	}
	split := slices.ContainsFunc(votes, func(v consistency.Vote[string]) bool { return v.Hash != votes[0].Hash })
	most, agreed := consistency.Proven(votes, len(c.Replicas))
	if !split && 2*len(votes) > len(c.Replicas) { // only damaged replicas can be odd, and copies may name those
		most, agreed = votes[0].Hash, true
	}
	c.Odd = nil
	for _, r := range c.Replicas {
		differs := r.Error == "" && r.Peer.Consistency.Index == c.Index && r.Peer.Consistency.Hash != most
		if agreed && (r.Peer.Damaged != "" || differs) {
			c.Odd = append(c.Odd, r.StoreID)
		}
	}
	switch {
	case len(c.Odd) > 0:
		c.Verdict = fmt.Sprintf("odd: store %s", numbers(c.Odd))
	case !complete:
		c.Verdict = "not all replicas have answered"
	case !agreed:
		c.Verdict = "they differ, and there is no majority"
	default:
		c.Verdict = allEqual
	}
	return complete
}

func numbers(list []uint64) string {
	return strings.Trim(fmt.Sprint(list), "[]")
}

// repair rebuilds the replicas that differ from the majority, and waits until they have the majority's data.
func (s statusServers) repair(ctx context.Context, r api.Region, c comparison) (verdict string, rebuilt bool) {
	for _, store := range c.Odd {
		if err := s.call(ctx, http.MethodPost, store, fmt.Sprintf("/region/%d/rebuild", r.ID), nil); err != nil {
			return fmt.Sprintf("%s; not rebuilt: %s", c.Verdict, err), false
		}
	}
	for {
		if s.mended(ctx, r, c.Odd) {
			_, _ = s.begin(ctx, r) // the other replicas then know that they are like the leader's
			return c.Verdict + "; rebuilt", true
		}
		if !wait.Sleep(ctx, lookAgain) {
			return c.Verdict + "; being rebuilt", false
		}
	}
}

// mended reports whether none of the region's replicas on these stores is marked as damaged.
func (s statusServers) mended(ctx context.Context, r api.Region, stores []uint64) bool {
	for _, one := range s.replicas(ctx, r) {
		if slices.Contains(stores, one.StoreID) && (one.Error != "" || one.Peer.Damaged != "") {
			return false
		}
	}
	return true
}
