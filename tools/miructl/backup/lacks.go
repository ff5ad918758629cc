package backup

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/miruvor/miruvor/internal/text/plural"
)

// LacksAttachment names the file that lists each [Lack] of a single backup. A whole backup has no such file.
const LacksAttachment = "lacks"

// Lack is something that a backup should hold, and may not. The backup records it, so that a restore reports it too.
type Lack struct {
	// Text is a sentence for the user. It is not encrypted, so it names no key.
	Text string `json:"text"`
	// Keys says that the lack concerns keys, and not only settings, namespaces or users.
	Keys bool `json:"keys,omitempty"`
}

// Lacks returns what the backup has recorded as missing.
func (a Attachments) Lacks() (lacks []Lack) {
	text, held := a[LacksAttachment]
	if held && json.Unmarshal(text, &lacks) != nil {
		return []Lack{{Text: "the backup lacks something that only a newer miructl can name", Keys: true}}
	}
	return lacks
}

func (c *creation) recordLacks(ctx context.Context) (err error) {
	if c.options.Lacks == nil {
		return nil
	}
	lacks := c.options.Lacks(ctx)
	if c.halfLoaded > 0 {
		lacks = append(lacks, Lack{Keys: true, Text: fmt.Sprintf("the backup lacks %s that a restore or an import had loaded only in part",
			plural.Of(c.halfLoaded, "collection"))})
	}
	if len(lacks) > 0 {
		c.options.Attachments[LacksAttachment], err = json.Marshal(lacks)
	}
	return err
}
