package etcd

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestAJoinWaitsUntilANewClusterHasChosenItsVersion(t *testing.T) {
	var asked atomic.Int32
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		version := "not_decided"
		if asked.Add(1) >= 3 {
			version = "3.6.0"
		}
		fmt.Fprintf(w, `{"etcdserver":"3.6.0","etcdcluster":%q}`, version)
	}))
	defer peer.Close()
	c := Config{Log: slog.New(slog.DiscardHandler)}
	if err := c.awaitVersion(t.Context(), peer.Listener.Addr().String(), 1); err != nil || asked.Load() != 3 {
		t.Errorf("the wait ended after %d answers with %v, want 3 answers and no error", asked.Load(), err)
	}
}

func TestAJoinWaitsForTheAnswerOfASoleMember(t *testing.T) {
	for members, want := range map[int]int32{1: 2, 3: 1} {
		var asked atomic.Int32
		peer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			if asked.Add(1) == 1 {
				panic(http.ErrAbortHandler)
			}
		}))
		t.Cleanup(peer.Close)
		c := Config{Log: slog.New(slog.DiscardHandler)}
		if err := c.awaitVersion(t.Context(), peer.Listener.Addr().String(), members); err != nil || asked.Load() != want {
			t.Errorf("with %d members, the wait ended after %d requests with %v, want %d and no error", members, asked.Load(), err, want)
		}
	}
}
