package tester

import "fmt"

// The other programs have few keys and few threads. A bank has enough of both to fill the batches of a store
// and of a client.

const (
	accountPrefix = "a/"
	// In a bank of contendedAccounts, transfers often meet each other. In one of manyAccounts they seldom do.
	contendedAccounts, manyAccounts = 1800, 100_000
	// With manyRegions, most writes of a batch have an entry of their own.
	fewRegions, manyRegions = 18, 100
	tellers                 = 64
)

func account(i int) Key { return Key(fmt.Sprintf("%s%06d", accountPrefix, i)) }

// addBank adds a program whose threads read two accounts and write both, beside an auditor that scans them.
func (g *generator) addBank(p *Plan, duration Micros) {
	accounts, regions := pick(g, contendedAccounts, manyAccounts), pick(g, fewRegions, manyRegions)
	for i := 1; i < regions; i++ {
		p.Splits = append(p.Splits, account(i*accounts/regions))
	}
	g.client, g.early = goClient, g.early/10 // a bank that gave up as often as others would fill no batches
	bank := Program{Client: goClient, For: max(duration, 3*second)}
	if g.sometimes("kill-program", .5) {
		bank.Kill = g.micros(second, bank.For)
	}
	for range tellers {
		t := Thread{Copies: 1, Rounds: 300}
		for range 8 {
			from, to := []Key{account(g.IntN(accounts))}, []Key{account(g.IntN(accounts))}
			t.Calls = append(t.Calls, g.update([]Step{
				{Op: "get-many", Keys: []Key{from[0], to[0]}}, {Op: "put", Keys: from, Size: 24}, {Op: "put", Keys: to, Size: 24},
			}))
		}
		bank.Threads = append(bank.Threads, t)
	}
	audit := Call{Op: "view", Steps: []Step{{Op: "scan", Span: Span{Start: accountPrefix}, Prefix: true}}}
	bank.Threads = append(bank.Threads, Thread{Copies: 1, Rounds: 300, Calls: []Call{audit}})
	p.Programs = append(p.Programs, bank)
}
