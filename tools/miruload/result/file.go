package result

import (
	"encoding/json"
	"fmt"
	"os"
)

// Format is the version of the files written here.
const Format = 1

// WriteFile saves a Run or a Bench as JSON.
func WriteFile(path string, figures any) error {
	text, err := json.MarshalIndent(figures, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// ReadFile reads a file with a Bench or a Run. A Run is returned as a Bench with that single measurement.
func ReadFile(path string) (*Bench, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var head struct {
		Format int             `json:"format"`
		Cells  json.RawMessage `json:"cells"`
		Tables json.RawMessage `json:"tables"`
	}
	if err := json.Unmarshal(text, &head); err != nil {
		return nil, fmt.Errorf("%s: not a result: %w", path, err)
	}
	if head.Format < 1 || head.Format > Format {
		return nil, fmt.Errorf("%s: has format %d, this program reads up to %d: read it with the program that wrote it", path, head.Format, Format)
	}
	if head.Tables != nil {
		return nil, fmt.Errorf("%s: is a study, and only runs and benches can be read here: see its page", path)
	}
	if head.Cells != nil {
		var b Bench
		err := json.Unmarshal(text, &b)
		return &b, err
	}
	var r Run
	if err := json.Unmarshal(text, &r); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return r.alone(), nil
}

// alone returns a Bench whose only measurement is this run.
func (r *Run) alone() *Bench {
	return &Bench{
		Format: r.Format, Version: r.Version, Started: r.Started, Seconds: r.Seconds, Machine: r.Machine,
		Cells: []*Cell{{System: r.Load.Target, Work: r.Load.Mix, Callers: r.Load.Callers, Rounds: []*Run{r}}},
	}
}
