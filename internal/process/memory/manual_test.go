package memory

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the tables of docs/reference/memory.md instead of comparing them")

const manualPage = "../../../docs/reference/memory.md"

// figure is one cell of a table in the manual, with the title of its row.
type figure struct {
	title string
	value int
}

func inMiB(title string, s Size) figure { return figure{title, int(s / MiB)} }

func storeFigures(total Size) []figure {
	var s Store
	plan := s.Divide(total)
	return []figure{
		inMiB("block cache", s.BlockCache),
		inMiB("frequently read values", s.ValueCache),
		inMiB("collections", s.Collections),
		inMiB("memtables", s.Memtables),
		inMiB("Raft log entries", s.Log),
		inMiB("pending requests, and again replies", s.Requests),
		inMiB("recently used keys", s.Recency),
		inMiB("limit of Go's heap", plan.Go),
		inMiB("room needed on the tmpfs", 2*LogFiles(s.Log)),
	}
}

func routerFigures(total Size) []figure {
	r, withEtcd := Router{Scans: 1}, Router{Scans: 1, Etcd: true}
	r.Divide(total)
	withEtcd.Divide(total)
	return []figure{
		inMiB("ceiling", r.ceiling),
		inMiB("ceiling with `--etcd-addr`", withEtcd.ceiling),
		inMiB("reserves within the ceiling", r.reserved()),
		inMiB("caches outside the ceiling", RedisCachesOf(int64(r.Redis)).total()+r.WatchRing),
		inMiB("further caches with `--etcd-addr`", withEtcd.EtcdValues+withEtcd.EtcdEvents),
		inMiB("`requests`, `responses` and `http`, each", r.Requests),
		inMiB("`redis`", r.Redis),
		{"connections of each protocol", r.GRPCClients},
		{"watches", r.Watches},
	}
}

// markdownTable has one column for each size of --memory.
func markdownTable(figures func(Size) []figure, totalsMiB ...Size) string {
	rows := []string{"| `--memory` |", "|---|"}
	for _, f := range figures(totalsMiB[0] * MiB) {
		rows = append(rows, "| "+f.title+" |")
	}
	for _, total := range totalsMiB {
		heading := fmt.Sprintf(" %d GiB |", total/1024)
		if total < 1024 {
			heading = fmt.Sprintf(" %d MiB |", total)
		}
		rows[0] += heading
		rows[1] += "--:|"
		for i, f := range figures(total * MiB) {
			rows[2+i] += " " + withCommas(f.value) + " |"
		}
	}
	return strings.Join(rows, "\n") + "\n"
}

func withCommas(n int) string {
	if n < 1000 {
		return strconv.Itoa(n)
	}
	return fmt.Sprintf("%s,%03d", withCommas(n/1000), n%1000)
}

func TestTheManualHasTheDefaultBudgets(t *testing.T) {
	text, err := os.ReadFile(manualPage)
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	for name, want := range map[string]string{
		"stores":  markdownTable(storeFigures, 512, 1<<10, 2<<10, 4<<10, 8<<10, 64<<10, 256<<10),
		"routers": markdownTable(routerFigures, 256, 512, 1<<10, 2<<10, 8<<10),
	} {
		at := regexp.MustCompile(`-update": ` + name + ` -->\n\n?((?:\|.*\n)+)`).FindStringSubmatchIndex(page)
		if at == nil {
			t.Fatalf("%s has no marked table of %s", manualPage, name)
		}
		page = page[:at[2]] + want + page[at[3]:]
	}
	if *update {
		if err := os.WriteFile(manualPage, []byte(page), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if page != string(text) {
		t.Errorf("the tables of %s differ from the code: run go test ./internal/process/memory -update", manualPage)
	}
}
