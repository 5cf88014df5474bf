package view_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/schedule"
	"github.com/shoal-kv/shoal/scheduler/view"
)

func TestHealthOfCertificates(t *testing.T) {
	c := threeStores()
	const day = 24 * time.Hour
	examine := func(store, scheduler time.Duration) api.Health {
		self := c.Term.Cluster.Store(2).Self
		self.CertificateEnds = c.Now().Add(store).Unix()
		c.Term.Cluster.DescribeStore(2, self)
		members := []api.MemberHealth{{Name: "s1", Health: true}, {Name: "s2", Health: true}, {Name: "s3", Health: true}}
		if scheduler != 0 {
			members[1].CertificateEnds = c.Now().Add(scheduler).Unix()
		}
		return view.Examine(leader{c}, members)
	}
	h := examine(20*day, 0)
	require.Equal(t, api.Waits, h.Level)
	require.Equal(t, "10 regions available; 1 certificate expires soon", h.Headline)

	h = examine(20*day, day)
	require.Equal(t, api.Risk, h.Level)
	require.Equal(t, "2 certificates expire soon", h.Findings[0].Text)
	require.Contains(t, h.Findings[0].Do,
		"of store 2, scheduler s2; the first is valid until "+c.Now().Add(day).UTC().Format(time.DateTime))

	require.Equal(t, "1 certificate has expired", examine(-day, 0).Findings[0].Text)
}

func TestHealthOfARestore(t *testing.T) {
	c := threeStores()
	l := leader{c}
	set := func(ttl time.Duration) {
		c.Term.SetServiceBarrier(api.RestoreBarrier+"1", int64(ttl.Seconds()), l.Now().Timestamp, l.Now()).Done(c.Now())
	}
	set(api.RestoreFor)
	require.Equal(t, "10 regions available; a restore has not ended", l.Health().Headline)
	c.Run(5*time.Minute, nil)
	require.Equal(t, api.Risk, l.Health().Level)
	require.Equal(t, "10 regions available; a restore was interrupted, and rows may be missing", l.Health().Headline)
	set(0)
	require.Equal(t, api.Well, l.Health().Level)
}

func TestHealthOfRepairsThatAreOff(t *testing.T) {
	cfg := schedule.DefaultConfig()
	cfg.EnableMakeUpReplica, cfg.EnableRemoveDownReplica = false, false
	c := schedsim.New(schedsim.Config{Schedule: cfg}, 3)
	c.Split(10, 90<<20, func(int) []uint64 { return []uint64{1, 2, 3} })
	c.Run(time.Minute, nil)
	h := leader{c}.Health()
	require.Equal(t, "10 regions available; enable-make-up-replica, enable-remove-down-replica are off", h.Headline)
	require.Equal(t, "shoal ctl config set enable-make-up-replica true", h.Next)
}

func TestHealthOfWhatOtherProgramsDo(t *testing.T) {
	c := threeStores()
	c.Term.Schedule.PauseMerges(c.Now().Add(time.Minute))
	h := view.Examine(leader{c}, []api.MemberHealth{{Health: true, ForeignPrefix: "/registry/"}})
	require.Equal(t, api.Waits, h.Level)
	require.Equal(t,
		`10 regions available; another program keeps keys in the schedulers' etcd, at "/registry/"; merges are paused`,
		h.Headline)
}

func TestHealthOfASingleStore(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 1)
	c.Split(1, 90<<20, func(int) []uint64 { return []uint64{1} })
	c.Run(time.Minute, nil)
	h := leader{c}.Health()
	require.Equal(t, api.Well, h.Level)
	require.Equal(t, "1 region available; 1 store up; no redundancy", h.Headline)
	require.Empty(t, h.Findings)
	require.Equal(t, 1, h.UnderReplicated)

	h = view.Examine(leader{c}, []api.MemberHealth{{Health: true}, {Health: true}, {Health: true}})
	require.Equal(t, api.Risk, h.Level, "three schedulers are no single machine")

	c.Join(2, nil)
	c.Run(5*time.Minute, nil)
	h = leader{c}.Health()
	require.Equal(t, "1 region available; 1 of 1 regions under-replicated", h.Headline)
	require.Equal(t, "start more stores: max-replicas is 3", h.Findings[0].Do)

	c.Join(3, nil)
	c.Run(5*time.Minute, nil)
	require.Equal(t, "1 region available; 3 stores up", leader{c}.Health().Headline)
	require.Len(t, c.Regions()[0].Meta.Peers, 3)
}

func TestHealthOfADownTimeBelowTheHeartbeats(t *testing.T) {
	c := threeStores()
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-store-down-time": "1s"})))
	const want = "10 regions available; stores 1, 2, 3 count as down between heartbeats, because max-store-down-time is 1s"
	require.True(t, c.Run(time.Minute, func() bool { return leader{c}.Health().Headline == want }))
	require.NoError(t, c.Save(c.Term.SetConfig(map[string]string{"max-store-down-time": "11s"})))
	require.False(t, c.Run(time.Minute, func() bool { return leader{c}.Health().Level != api.Well }))
}

func TestHealthOfADamagedBlobFile(t *testing.T) {
	c := threeStores()
	self := c.Term.Cluster.Store(2).Self
	self.DamagedBlob = "000012.blob"
	c.Term.Cluster.DescribeStore(2, self)
	h := leader{c}.Health()
	require.Equal(t, api.Risk, h.Level)
	require.Equal(t, "store 2 cannot free deleted large values, because its file 000012.blob is damaged", h.Findings[0].Text)
}

func TestTwoSchedulersAreARisk(t *testing.T) {
	h := view.Examine(leader{threeStores()}, []api.MemberHealth{{Health: true}, {Health: true}})
	require.Equal(t, api.Risk, h.Level)
	require.Contains(t, h.Findings[0].Do, "add a third scheduler")
}

func TestHealthNamesAStoreThatStalls(t *testing.T) {
	c := threeStores()
	c.Store(2).Self.Load.Stalls = 3
	c.Run(20*time.Second, nil)
	require.Equal(t, "10 regions available; store 2 has stalled repeatedly", leader{c}.Health().Headline)
	c.Store(2).Self.Load.SinceStall = time.Minute
	c.Run(20*time.Second, nil)
	require.Equal(t, api.Well, leader{c}.Health().Level)
}
