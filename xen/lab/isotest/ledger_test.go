package isotest

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"
)

// The workload of TestInstalledSnapshots. Each client numbers its transactions, and each transaction changes two tables.
const (
	databaseAddress = serverNetwork + "10"
	databaseURL     = "postgres://postgres@" + databaseAddress + ":5432/postgres?sslmode=disable&connect_timeout=120"
	ledgerClients   = 4

	createLedger = `CREATE EXTENSION amcheck;
		CREATE TABLE entries (client int, number bigint, digest text UNIQUE, filler char(500), PRIMARY KEY (client, number));
		CREATE TABLE totals (client int PRIMARY KEY, total bigint)`
	appendEntry = `WITH counted AS (
			INSERT INTO totals VALUES ($1, 1) ON CONFLICT (client) DO UPDATE SET total = totals.total + 1 RETURNING *)
		INSERT INTO entries SELECT client, total, md5(client || '/' || total), '' FROM counted RETURNING number`
	countEntries = `SELECT count(*), max(number), (SELECT total FROM totals WHERE client = $1)
		FROM entries WHERE client = $1 AND digest = md5(client || '/' || number)`
)

// positions has the number of a transaction for each client.
type positions [ledgerClients]int64

// connectDatabase waits until PostgreSQL accepts a connection.
func connectDatabase(t *testing.T) *pgx.Conn {
	t.Helper()
	for deadline := time.Now().Add(emulatedLimit); ; time.Sleep(3 * time.Second) {
		connection, err := pgx.Connect(t.Context(), databaseURL)
		if err == nil {
			t.Cleanup(func() { connection.Close(context.Background()) })
			return connection
		}
		require.True(t, time.Now().Before(deadline), "PostgreSQL does not answer: %v", err)
	}
}

// ledgerLoad is clients that commit as fast as they can until the test ends. They never reconnect.
type ledgerLoad struct {
	last     [ledgerClients]atomic.Int64
	failures chan error
}

func startLedgerLoad(t *testing.T) *ledgerLoad {
	load := &ledgerLoad{failures: make(chan error, ledgerClients)}
	for client := range ledgerClients {
		connection := connectDatabase(t)
		require.NoError(t, load.commit(t.Context(), connection, client))
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() {
			var err error
			var longest time.Duration
			for err == nil {
				began := time.Now()
				err = load.commit(t.Context(), connection, client)
				longest = max(longest, time.Since(began))
			}
			t.Logf("client %d reached transaction %d, and waited at most %.1f s", client, load.last[client].Load(), longest.Seconds())
			load.failures <- err
		})
	}
	return load
}

func (l *ledgerLoad) commit(ctx context.Context, connection *pgx.Conn, client int) error {
	var number int64
	if err := connection.QueryRow(ctx, appendEntry, client).Scan(&number); err != nil {
		return err
	}
	if previous := l.last[client].Swap(number); previous != 0 && number != previous+1 {
		return fmt.Errorf("client %d got transaction %d after %d", client, number, previous)
	}
	if client == 0 && number%20 == 0 { // so that tables and indexes are written too, and not only the log
		_, err := connection.Exec(ctx, "CHECKPOINT")
		return err
	}
	return nil
}

func (l *ledgerLoad) acknowledged() (last positions) {
	for client := range last {
		last[client] = l.last[client].Load()
	}
	return last
}

// advance waits for further transactions of every client, which proves that no connection has broken.
func (l *ledgerLoad) advance(t *testing.T) {
	t.Helper()
	const transactions = 25
	deadline := time.After(emulatedLimit)
	for client, from := range l.acknowledged() {
		for l.last[client].Load() < from+transactions {
			select {
			case err := <-l.failures:
				t.Fatalf("a client failed: %v", err)
			case <-deadline:
				t.Fatalf("client %d is stuck", client)
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
}

// checkLedger checks the database's structure, and that no transaction is missing or partial. It returns the last ones.
func checkLedger(t *testing.T) (last positions) {
	connection := connectDatabase(t)
	for client := range last {
		var entries, total int64
		require.NoError(t, connection.QueryRow(t.Context(), countEntries, client).Scan(&entries, &last[client], &total))
		require.Equal(t, last[client], entries, "entries of client %d", client)
		require.Equal(t, last[client], total, "total of client %d", client)
	}
	output, err := exec.CommandContext(t.Context(), amcheck(t), "--heapallindexed", "--parent-check", databaseURL).CombinedOutput()
	require.NoError(t, err, "pg_amcheck: %s", output)
	require.Empty(t, string(output), "pg_amcheck only warns of what it skips")
	return last
}

// amcheck returns the path of pg_amcheck, which Debian does not put on PATH.
func amcheck(t *testing.T) string {
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin/pg_amcheck")
	require.NoError(t, err)
	require.NotEmpty(t, programs, "pg_amcheck is missing; install postgresql-client")
	return programs[0]
}
