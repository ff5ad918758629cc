package report

import (
	_ "embed"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
)

// hidden is the placeholder for text that must not appear in the report.
const hidden = "(hidden)"

// vocabulary lists the words that may stay visible when a server's message goes into the report. They are collected
// from the messages in the servers' source code. To bring the list up to date:
//
//	go test ./tools/miructl/report -run Vocabulary -update
//
//go:embed allow_words.txt
var vocabulary string

var (
	// wordPattern matches one word of a server's message. The diagnostic report shows or hides each word as a whole.
	// Words may contain colons and dots. Otherwise the key user:1 would be shown, because "user" and "1" each look
	// harmless.
	wordPattern = regexp.MustCompile("[^\\s,;()`]*[^\\s,;()`.:?]")
	// quantity matches words that are safe to show in the report: counts, durations, sizes, dates, replica IDs and
	// names like pd-1. A number with more than six digits does not match, because it could be a user's key in hex.
	quantity = regexp.MustCompile(`^((pd)?-?\d{1,6}(\.\d{1,3})?(%|[KMGT]i?B)?|-?(\d{1,4}(\.\d{1,9})?(h|m|s|ms|µs))+|` +
		`\d{4}-\d\d-\d\d(T\d\d:\d\d:\d\dZ)?|\d\d:\d\d(:\d\d)?|s\d+\.b\d+\.\d+)$`)
	// position matches log indexes and similar counters of any length, by the words that the servers put before them.
	position = regexp.MustCompile(`\b(?:index(?:es,)?|entry|position|term|revision|configuration|requested|up to|with only|` +
		`(?:ends|stands|copy) at|starts after) \d{1,20}(?:,? and \d{1,20})?\b`)
	decimal = regexp.MustCompile(`\d+`)
	// quotation matches the point in a message where users' data may begin: an opening quote, or a byte list such as
	// [97 98]. The diagnostic report hides everything from that point on.
	quotation = regexp.MustCompile(`"|\B'|\[\d+[ \]]`)
	// shortHex matches text such as "key 6162", where the digits may be a user's data in hex. The diagnostic report
	// normally shows short numbers, but it must hide these digits.
	shortHex     = regexp.MustCompile(`\b((?:key|value|field|member|record|outcome)s?:? )(?:[\da-f]{2})+\b`)
	hiddenRun    = regexp.MustCompile(`\(hidden\)([ ,;:]*\(hidden\))+`)
	plainAddress = regexp.MustCompile(`^([\w.-]*|\[[\da-fA-F:.]+\]):\d{1,5}$`)
)

// filter cleans the servers' responses for the report. It removes anything that could be a secret or users' data.
type filter struct {
	words map[string]bool
	// hosts is the set of the cluster's own host names and IP addresses, which the report may show. The set is
	// complete before any text is filtered.
	hosts map[string]bool

	mu      sync.Mutex
	aliases map[string]string
}

func newFilter() *filter {
	f := &filter{words: map[string]bool{}, hosts: map[string]bool{}, aliases: map[string]string{}}
	for word := range strings.FieldsSeq(vocabulary) {
		f.words[word] = true
	}
	return f
}

func (f *filter) allowHostOf(addr string) {
	if host, _, err := net.SplitHostPort(addr); err == nil && host != "" && plainAddress.MatchString(addr) {
		f.hosts[host] = true
	}
}

// The method "message" hides users' data in a text from a server. The text can be any error of any release, so only
// what is known to be safe stays visible.
//
// Servers print keys and values in quotes or in hex. Everything from the first quote onwards is hidden, because a key
// may look like an ordinary word. Before the quote, only these remain:
//   - short numbers, log indexes, sizes and times
//   - the cluster's addresses
//   - words from the servers' source code
func (f *filter) message(text string) string {
	rest := ""
	if at := quotation.FindStringIndex(text); at != nil {
		text, rest = text[:at[0]], hidden
	}
	positions := decimal.FindAllString(strings.Join(position.FindAllString(text, -1), " "), -1)
	text = wordPattern.ReplaceAllStringFunc(text, func(word string) string {
		host, _, _ := net.SplitHostPort(word)
		isAddress := f.hosts[word] || (f.hosts[host] && plainAddress.MatchString(word))
		if f.words[word] || quantity.MatchString(word) || slices.Contains(positions, word) || isAddress {
			return word
		}
		return hidden
	})
	text = shortHex.ReplaceAllString(text, "$1"+hidden)
	return hiddenRun.ReplaceAllString(text+rest, hidden)
}

// alias replaces a user-chosen name with a placeholder such as "(hidden 3)". Equal names get the same placeholder.
func (f *filter) alias(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.aliases[name] == "" && name != "" {
		f.aliases[name] = fmt.Sprintf("(hidden %d)", len(f.aliases)+1)
	}
	return f.aliases[name]
}

func cleanAddress(addr string) string {
	if plainAddress.MatchString(addr) {
		return addr
	}
	return hidden
}
