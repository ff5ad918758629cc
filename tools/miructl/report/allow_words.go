package report

import (
	_ "embed"
	"fmt"
	"net"
	"regexp"
	"strings"
	"sync"
)

// hidden is the placeholder for text that must not appear in the report.
const hidden = "(hidden)"

// vocabulary has the words of the messages in the servers' source code. To bring it up to date:
//
//	go test ./tools/miructl/report -run Vocabulary -update
//
//go:embed allow_words.txt
var vocabulary string

var (
	// wordPattern matches one word of a message. A colon or a dot inside a word does not split it, so that the key
	// user:1 is not taken for an allowed word and a number.
	wordPattern = regexp.MustCompile("[^\\s,;()`]*[^\\s,;()`.:?]")
	// quantity matches counts, durations, sizes, dates and the usual names of placement drivers. A number with more
	// than six digits does not match, because it could be a key in hex.
	quantity = regexp.MustCompile(`^((pd)?-?\d{1,6}(\.\d{1,3})?(%|[KMGT]i?B)?|-?(\d{1,4}(\.\d{1,9})?(h|m|s|ms|µs))+|` +
		`\d{4}-\d\d-\d\d(T\d\d:\d\d:\d\dZ)?|\d\d:\d\d(:\d\d)?)$`)
	// quotation matches the beginning of quoted text, or of bytes that are printed as a list of numbers.
	quotation = regexp.MustCompile(`"|\B'|\[\d+[ \]]`)
	// shortHex matches a short key or value in hex, which the pattern quantity could mistake for a harmless number.
	shortHex     = regexp.MustCompile(`\b((?:key|value|field|member|record|outcome)s?:? )(?:[\da-f]{2})+\b`)
	hiddenRun    = regexp.MustCompile(`\(hidden\)([ ,;:]*\(hidden\))+`)
	plainAddress = regexp.MustCompile(`^([\w.-]*|\[[\da-fA-F:.]+\]):\d{1,5}$`)
)

// filter removes everything that could be a secret or users' data from the answers of servers.
type filter struct {
	words map[string]bool
	hosts map[string]bool // the hosts of the cluster's processes, which are all known before the filter is used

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

// message removes users' data from a message of a server. The message may come from any release, and contain any
// error text.
//
// Servers print keys and values in quotes or in hex. The filter therefore cuts the message at the first quote, which
// hides even a key that is an ordinary word. In the text before the quote, only quantities, the cluster's addresses
// and words from the servers' source code are kept.
func (f *filter) message(text string) string {
	rest := ""
	if at := quotation.FindStringIndex(text); at != nil {
		text, rest = text[:at[0]], hidden
	}
	text = wordPattern.ReplaceAllStringFunc(text, func(word string) string {
		host, _, _ := net.SplitHostPort(word)
		if f.words[word] || quantity.MatchString(word) || f.hosts[word] || f.hosts[host] && plainAddress.MatchString(word) {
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
