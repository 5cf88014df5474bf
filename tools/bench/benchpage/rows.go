package main

import "slices"

// row compares Shoal with a peer. Its loads and systems are those of benchmarks.sh.
type row struct {
	subject
	title string
	peer  subject
	// inReadme is set for the rows of the README.
	inReadme bool
}

var (
	manyRegions = []row{
		{subject{"large-bank", "shoal"}, "transfers among 5,000,000 accounts", postgreSQL("large-bank"), true},
		{subject{"txn-200-txn", "shoal"}, "writes of two keys in 200 regions", etcd("txn-200-txn"), true},
		{subject{"raw-500-put", "client-go"}, "raw puts in 500 regions", etcd("raw-500-put"), true},
	}
	besidePostgreSQL = []row{
		{subject{"bank", "shoal"}, "transfers among 10,000 accounts", postgreSQL("bank"), true},
		{subject{"bank", "client-go"}, "transfers among 10,000 accounts", postgreSQL("bank"), true},
		{subject{"get", "shoal"}, "gets", postgreSQL("get"), true},
		{subject{"scan", "shoal"}, "scans of ten", postgreSQL("scan"), true},
		{subject{"scan", "client-go"}, "scans of ten", postgreSQL("scan"), true},
		{subject{"ten-keys", "shoal"}, "read and write one of ten keys", postgreSQL("ten-keys"), true},
		{subject{"ten-keys", "shoal-4-processes"}, "read and write one of ten keys", postgreSQL("ten-keys"), true},
		{subject{"add", "shoal"}, "adds to one key", postgreSQL("add"), true},
	}
	reads = []row{
		{subject{"large-get", "shoal"}, "gets among 5,000,000 keys", postgreSQL("large-get"), true},
		{subject{"large-list", "shoal"}, "scans of ten among 5,000,000 keys", postgreSQL("large-list"), true},
		{subject{"large-million", "shoal"}, "scans of 1,000,000, one client", postgreSQL("large-million"), true},
		{subject{"aged-scan", "shoal"}, "scans of ten with 50 versions", postgreSQL("aged-scan"), false},
		{subject{"aged-reverse", "shoal"}, "scans of ten with 50 versions, backward", postgreSQL("aged-reverse"), false},
		{subject{"aged-1000", "shoal"}, "scans of 1,000 with 50 versions", postgreSQL("aged-1000"), true},
	}
	withNetwork = []row{
		{subject{"bank-2ms", "shoal"}, "transfers with round trips of 2 ms", postgreSQL("bank-2ms"), true},
		{subject{"bank-60ms", "shoal"}, "transfers with one replica 60 ms away", subject{"bank-2ms", "shoal"}, false},
		{subject{"get-2ms", "shoal"}, "gets with round trips of 2 ms, one client", postgreSQL("get-2ms"), true},
	}
	besideEtcd = []row{
		{subject{"lock", "shoal"}, "handovers of one lock", etcd("lock"), true},
		{subject{"raw-put", "client-go"}, "raw puts in one region", etcd("raw-put"), true},
		{subject{"raw-get", "client-go"}, "raw gets in one region", etcd("raw-get"), true},
	}
	// The README and the chart begin with many regions and large data, because Shoal exists for them.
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
