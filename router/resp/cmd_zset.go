package resp

func sortedSetCommands() []command { return nil }
