package rest

import (
	"net/http"
	"testing"

	"github.com/miruvor/miruvor/proto/kvpb"
)

func TestOnlyListedHostNamesAreServed(t *testing.T) {
	listing, other := open(t, Config{CheckHost: func(header string) *kvpb.ErrorDetail {
		if (Hosts{"db.example.org"}).Allow(header) {
			return nil
		}
		return invalid("not listed")
	}}), open(t, Config{})
	for host, want := range map[string]int{
		"db.example.org": http.StatusOK, "DB.Example.org:7402": http.StatusOK, "localhost:7402": http.StatusOK,
		"10.0.0.1:7402": http.StatusOK, "[::1]:7402": http.StatusOK,
		"rebound.example:7402": http.StatusForbidden, "db.example.org.rebound.example": http.StatusForbidden,
		"127.0.0.1.rebound.example": http.StatusForbidden,
	} {
		for _, line := range []string{"GET /v1/scan", "PUT /v1/kv/k", "POST /write/k/v"} {
			request := line + " HTTP/1.1\r\nHost: " + host + "\r\nContent-Length: 0\r\n\r\n"
			if got := statusOf(t, dial(t, listing, request)); got != want {
				t.Errorf("%s at %s: %d, want %d", line, host, got, want)
			}
			if got := statusOf(t, dial(t, other, request)); got != http.StatusOK {
				t.Errorf("%s at %s, without a list: %d", line, host, got)
			}
		}
	}
}

func TestOnlyBareNamesAreHosts(t *testing.T) {
	for host, valid := range map[string]bool{
		"db.example.org": true, "10.0.0.1": true, "fd00::1": true,
		"": false, "*": false, "db:7402": false, "http://db": false, "db ": false,
	} {
		if err := (Hosts{host}).Check("http-hosts"); (err == nil) != valid {
			t.Errorf("%q: %v", host, err)
		}
	}
}
