package main

import "slices"

// row compares Shoal with a peer. Its loads and systems are those of benchmarks.sh.
type row struct {
	subject
	title string
	peer  subject
}

var (
	manyRegions = []row{
		{subject{"large-bank", "shoal"}, "transfers among 5,000,000 accounts", postgreSQL("large-bank")},
		{subject{"txn-200-txn", "shoal"}, "writes of two keys in 200 regions", etcd("txn-200-txn")},
		{subject{"raw-500-put", "client-go"}, "raw puts in 500 regions", etcd("raw-500-put")},
	}
	besidePostgreSQL = []row{
		{subject{"bank", "shoal"}, "transfers among 10,000 accounts", postgreSQL("bank")},
		{subject{"bank", "client-go"}, "transfers among 10,000 accounts", postgreSQL("bank")},
		{subject{"get", "shoal"}, "gets", postgreSQL("get")},
		{subject{"scan", "shoal"}, "scans of ten", postgreSQL("scan")},
		{subject{"scan", "client-go"}, "scans of ten", postgreSQL("scan")},
		{subject{"ten-keys", "shoal"}, "read and write one of ten keys", postgreSQL("ten-keys")},
		{subject{"ten-keys", "shoal-4-processes"}, "read and write one of ten keys", postgreSQL("ten-keys")},
		{subject{"add", "shoal"}, "adds to one key", postgreSQL("add")},
	}
	reads = []row{
		{subject{"large-get", "shoal"}, "gets among 5,000,000 keys", postgreSQL("large-get")},
		{subject{"large-list", "shoal"}, "scans of ten among 5,000,000 keys", postgreSQL("large-list")},
		{subject{"large-million", "shoal"}, "scans of 1,000,000, one client", postgreSQL("large-million")},
		{subject{"aged-scan", "shoal"}, "scans of ten with 50 versions", postgreSQL("aged-scan")},
		{subject{"aged-reverse", "shoal"}, "scans of ten with 50 versions, backward", postgreSQL("aged-reverse")},
		{subject{"aged-1000", "shoal"}, "scans of 1,000 with 50 versions", postgreSQL("aged-1000")},
	}
	withNetwork = []row{
		{subject{"bank-2ms", "shoal"}, "transfers with round trips of 2 ms", postgreSQL("bank-2ms")},
		{subject{"bank-60ms", "shoal"}, "transfers with one replica 60 ms away", subject{"bank-2ms", "shoal"}},
		{subject{"get-2ms", "shoal"}, "gets with round trips of 2 ms, one client", postgreSQL("get-2ms")},
	}
	besideEtcd = []row{
		{subject{"lock", "shoal"}, "handovers of one lock", etcd("lock")},
		{subject{"raw-put", "client-go"}, "raw puts in one region", etcd("raw-put")},
		{subject{"raw-get", "client-go"}, "raw gets in one region", etcd("raw-get")},
	}
	// The chart begins with many regions and large data, because Shoal exists for them.
	allRows = slices.Concat(manyRegions, reads, besidePostgreSQL, withNetwork, besideEtcd)
)

// clientNames names Shoal's clients with their options, and peerNames the systems in the role of a peer.
var (
	clientNames = map[string]string{
		"shoal":             "package `shoal`, defaults",
		"shoal-4-processes": "package `shoal`, defaults, four processes",
		"client-go":         "client-go, defaults",
	}
	peerNames = map[string]string{"postgresql": "PostgreSQL", "etcd": "etcd", "shoal": "Shoal at 2 ms"}
)

func postgreSQL(load string) subject { return subject{load, "postgresql"} }
func etcd(load string) subject       { return subject{load, "etcd"} }

// peerOf returns what a load is compared with. For a load that the manual does not show, that is etcd.
func peerOf(load string) subject {
	if i := slices.IndexFunc(allRows, func(r row) bool { return r.Load == load }); i >= 0 {
		return allRows[i].peer
	}
	return etcd(load)
}

// ratio returns Shoal's rate divided by its peer's, or 0 if one of them has no runs.
func (all results) ratio(r row) float64 {
	peer := all.of(r.peer).median(rate)
	if peer == 0 {
		return 0
	}
	return all.of(r.subject).median(rate) / peer
}
