// Command linearizable checks the history of a drill's registers with porcupine.
//
// Standard input has the operations as JSON. Standard output gets the result for each register:
// "Ok", "Illegal", or "Unknown" if the search took too long.
package main

import (
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// See Operation in src/features/drills/consistency/history.ts.
type operation struct {
	Register string
	Client   int
	Kind     string
	Expected string
	Value    string
	CallUs   int64
	ReturnUs int64
}

const searchTimeout = 20 * time.Second

// A register starts empty, and changes only by compare-and-swap.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		switch op := input.(operation); op.Kind {
		case "read":
			return state == op.Value, state
		case "swap":
			return state == op.Expected, op.Value
		case "conflict":
			return state != op.Expected, state
		}
		return false, state
	},
}

func main() {
	var operations []operation
	if err := json.NewDecoder(os.Stdin).Decode(&operations); err != nil {
		log.Fatal(err)
	}
	histories := map[string][]porcupine.Operation{}
	for _, op := range operations {
		entry := porcupine.Operation{ClientId: op.Client, Input: op, Call: op.CallUs, Return: op.ReturnUs}
		histories[op.Register] = append(histories[op.Register], entry)
	}
	results := map[string]porcupine.CheckResult{}
	for name, history := range histories {
		results[name] = porcupine.CheckOperationsTimeout(register, history, searchTimeout)
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}
