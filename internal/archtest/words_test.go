package archtest

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestTheModuleUsesTheWordsOfTheField(t *testing.T) {
	if testing.Short() {
		t.Skip("reads every file")
	}
	found, err := Words(os.DirFS("../.."))
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range found {
		t.Error(v)
	}
}

func TestWordsAreFoundInProseAndIdentifiers(t *testing.T) {
	for text, want := range map[string]int{
		"func chooseHeir()": 1, "TestAPersonDrains": 1, "The store stands still.": 1,
		"their greater value": 0, "miruchaos --doors": 0,
	} {
		found, err := Words(fstest.MapFS{"docs/a.md": {Data: []byte(text)}})
		if err != nil || len(found) != want {
			t.Errorf("%q: %v, %v", text, found, err)
		}
	}
}
