package resp

func sortCommands() []command { return nil }
