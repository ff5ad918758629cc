package importer

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Database says which databases of Redis are read, and where their keys go.
type Database struct {
	// Number is the number of the source's database that is read first. The field Into is the keyspace that receives
	// that database's keys.
	Number int
	Into   keyspace.Keyspace
	// Chosen is true if the user has selected the database in the field Number. The source's other databases are then
	// ignored.
	Chosen bool
	// HasDatabases reports whether the cluster supports databases other than 0. If so, each further database of the
	// source is copied to the database with the same number in Into.Namespace. If not, or if the function is nil, the
	// keys of further databases are reported as left out.
	HasDatabases func() bool
}

func (r *Redis) readDatabases(ctx context.Context, prefix string, to *Snapshot) error {
	if err := r.readDatabase(ctx, r.database.Number, r.database.Into, prefix, to); err != nil {
		return err
	}
	for _, number := range r.otherDatabases() {
		var err error
		switch d := r.database; {
		case d.Chosen:
			to.Ignored = append(to.Ignored, number)
		case number < keyspace.Databases && d.HasDatabases != nil && d.HasDatabases():
			err = r.readDatabase(ctx, number, d.Into.Namespace.Database(number), prefix, to)
		default:
			err = r.omitDatabase(ctx, number, prefix, to)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// otherDatabases lists the source's databases that have keys, except the database that this reader has selected.
func (r *Redis) otherDatabases() (numbers []int) {
	for field := range r.info {
		digits, isDatabase := strings.CutPrefix(field, "db")
		if number, err := strconv.Atoi(digits); isDatabase && err == nil && number != r.database.Number {
			numbers = append(numbers, number)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// selected returns a new reader for the given database of the same server. The caller must close the reader.
func (r *Redis) selected(number int) *Redis {
	one := newRedis(r.network, r.connection, Database{Number: number})
	one.info = r.info
	return one
}

func (r *Redis) readDatabase(ctx context.Context, number int, into keyspace.Keyspace, prefix string, to *Snapshot) error {
	one := r.selected(number)
	defer one.Close()
	to.keyPrefix = into.Prefix()
	to.kindSuffix = ""
	if number != r.database.Number {
		to.kindSuffix = " in database " + strconv.Itoa(number)
	}
	before := to.Keys
	err := scan(ctx, one.client, prefix, func(keys []string) error {
		if len(to.keyPrefix) == 0 {
			keys = omitReserved(keys, to)
		}
		return one.readPage(ctx, keys, to)
	})
	to.kindSuffix = ""
	if keys := to.Keys - before; keys > 0 {
		to.Databases = append(to.Databases, DatabaseKeys{Database: into.DB, Keys: keys})
	}
	return err
}

// omitReserved reports the keys with a reserved prefix as left out, and returns the other keys. If such a key were
// written to the root namespace, it would appear in another database or namespace.
func omitReserved(keys []string, to *Snapshot) []string {
	return slices.DeleteFunc(keys, func(key string) bool {
		reserved := keyspace.Reserved([]byte(key))
		if reserved {
			to.omit("key with a prefix that the root reserves", key)
		}
		return reserved
	})
}

func (r *Redis) omitDatabase(ctx context.Context, number int, prefix string, to *Snapshot) error {
	one := r.selected(number)
	defer one.Close()
	return scan(ctx, one.client, prefix, func(keys []string) error {
		for _, key := range keys {
			to.omit("key of database "+strconv.Itoa(number), key)
		}
		return nil
	})
}
