package view_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/shoal-kv/shoal/scheduler/api"
	"github.com/shoal-kv/shoal/scheduler/machine"
	"github.com/shoal-kv/shoal/scheduler/schedsim"
	"github.com/shoal-kv/shoal/scheduler/view"
)

// The scheduler computes the ages, so a service is missed without any further report.
func TestHealthOfBackups(t *testing.T) {
	c := schedsim.New(schedsim.Config{}, 3)
	c.Run(time.Minute, nil)
	l := leader{c}
	at := l.Now()
	report := func(r api.BackupReport) { require.NoError(t, c.Save(c.Term.ReportBackup(r, at))) }
	after := func(d time.Duration) api.Health { return view.Examine(aged{l, d}, nil) }
	require.Equal(t, []api.Backup{}, after(0).Backups)

	report(api.BackupReport{Destination: "/once", Backup: at.Timestamp})
	require.Equal(t, api.Well, after(1000*time.Hour).Level, "a single backup has no interval")
	daily := api.BackupReport{Destination: "s3://b", IntervalSeconds: 24 * 3600, Log: true}
	report(daily)
	require.Equal(t, api.Well, after(35*time.Hour).Level)
	require.Equal(t, "1 region available; the backup to s3://b is overdue", after(37*time.Hour).Headline, "none has succeeded")

	good := daily
	good.Backup, good.Checkpoint = at.Timestamp, at.Timestamp+1
	report(good)
	report(daily) // after a restart, while the bucket is away
	require.Equal(t, api.Well, after(4*time.Minute).Level)
	h := after(6 * time.Minute)
	require.Equal(t, "1 region available; the log of the backup to s3://b has stopped or is behind", h.Headline)
	require.Equal(t, good, h.Backups[0].BackupReport)
	require.EqualValues(t, 360, h.Backups[0].AgeSeconds)
	require.InDelta(t, 360, view.View{Leader: aged{l, 6 * time.Minute}}.BackupLogLag().Seconds(), 0.01)
	good.Error = api.BackupRefusal + "another key"
	report(good)
	require.Equal(t, "1 region available; a backup service for s3://b refuses to start", after(0).Headline)
	good.Error = "the bucket is away"
	good.Gap = "a bulk load"
	report(good)
	require.Equal(t, "1 region available; the log of the backup to s3://b lacks a bulk load", after(0).Headline)

	for i := range api.MaxBackupDestinations {
		report(api.BackupReport{Destination: fmt.Sprint("/", i), Backup: at.Timestamp + 5})
	}
	require.Len(t, after(0).Backups, api.MaxBackupDestinations)
	require.NotEqual(t, api.Well, after(0).Level, "single backups do not displace a schedule")

	save, err := c.Term.ReportBackup(good, at)
	require.NoError(t, err)
	loader := machine.NewLoader(machine.Config{}, at.Now)
	require.NoError(t, loader.Take(save.Ops[0].Key, save.Ops[0].Value))
	next, _ := loader.Term(at)
	require.Equal(t, good, next.Backups()[0].BackupReport, "the next leader knows it")

	require.NoError(t, c.Save(c.Term.ForgetBackup("s3://b")))
	require.Equal(t, api.Well, after(1000*time.Hour).Level)
}
