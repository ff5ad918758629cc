package result

import (
	"encoding/json"
	"fmt"
	"os"
)

// Format is the format version of the result files that this package writes.
const Format = 1

// WriteFile saves a Run or a Bench as JSON.
func WriteFile(path string, figures any) error {
	text, err := json.MarshalIndent(figures, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}

// ReadFile reads a JSON file with the results of a whole benchmark (Bench) or of a single measurement (Run). It wraps
// a single measurement in a Bench.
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

// alone wraps a single run in a Bench, so that code for whole benchmarks can handle it.
func (r *Run) alone() *Bench {
	return &Bench{
		Format: r.Format, Version: r.Version, Started: r.Started, Seconds: r.Seconds, Machine: r.Machine,
		Cells: []*Cell{{System: r.Load.Target, Work: r.Load.Mix, Callers: r.Load.Callers, Rounds: []*Run{r}}},
	}
}
