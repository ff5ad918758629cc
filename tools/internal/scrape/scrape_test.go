package scrape

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestCountSumsTheMatchingSeries(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, "# TYPE n counter\nn{a=\"x\",b=\"y\"} 1\nn{a=\"x\",b=\"z\"} 2\nn{a=\"w\",b=\"z\"} 4\n")
	}))
	defer server.Close()
	page, err := Read(t.Context(), server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for want, values := range map[float64][]string{7: nil, 3: {"x"}, 2: {"x", "z"}, 0: {"v"}} {
		if got, err := page.Count("n", values...); got != want || err != nil {
			t.Errorf("%v: %v, %v", values, got, err)
		}
	}
	if _, err := page.Count("m"); err == nil {
		t.Error("a missing metric counts as zero")
	}
}
