# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.
function __fish_syncline_global_optspecs
    string join \n h/help V/version
end

function __fish_syncline_needs_command
    # Figure out if the current invocation already has a command.
    set -l cmd (commandline -opc)
    set -e cmd[1]
    argparse -s (__fish_syncline_global_optspecs) -- $cmd 2>/dev/null
    or return
    if set -q argv[1]
        # Also print the command, so this can be used to figure out what it is.
        echo $argv[1]
        return 1
    end
    return 0
end

function __fish_syncline_using_subcommand
    set -l cmd (__fish_syncline_needs_command)
    test -z "$cmd"
    and return 1
    contains -- $cmd[1] $argv
end

complete -c syncline -n "__fish_syncline_needs_command" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_needs_command" -s V -l version -d 'Print version'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "demo" -d 'Shows three nodes at work on real data'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "serve" -d 'Runs a node'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "shell" -d 'Runs SQL on a node'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "status" -d 'When you wonder how a node is doing: shows its databases, and what needs attention'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "health" -d 'When a probe or a script needs a yes or no: checks that a node is alive or ready'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "explain" -d 'Explains what a configuration guarantees, and what each failure costs'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "config" -d 'Checks or shows a configuration'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "import" -d 'Imports a CSV, JSON or SQLite file into a database'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "verify" -d 'When a node\'s file may be damaged or changed: checks every row against its digest'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "held" -d 'Shows, replays, resolves or discards writes that a node could not apply or had to undo'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "promote" -d 'Makes a reader the writer, or a follower the leader'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "cluster" -d 'Shows or changes a cluster\'s nodes, or a leader\'s followers'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "database" -d 'Creates, lists, moves and drops databases, and runs a script on many'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "resolve" -d 'When a database was restored or has two histories: chooses which side to keep'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "adopt" -d 'Turns an existing PostgreSQL database into a backing database'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "release" -d 'Removes Syncline\'s objects, or one slot, from PostgreSQL. The rows stay'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "diff" -d 'When two databases should be equal: compares them, and lists the rows that differ'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "sync" -d 'Makes one database equal to another'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "token" -d 'Creates, lists or revokes the tokens of a node or gateway'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "gateway" -d 'Serves a database to remote `diff` and `sync`, transferring only what differs'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "forward" -d 'Publishes the commits of a node or a backing database to a queue'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "conflicts" -d 'Lists or decides the conflicts between many writers'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "lock" -d 'Runs a command under a distributed lock, so that only one machine runs it at a time'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "end" -d 'Ends a lock or a prepared transaction'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "export" -d 'Writes a consistent snapshot of a database to a plain SQLite file'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "backup" -d 'Backs a database up to a folder or a bucket, or lists or verifies a backup'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "restore" -d 'Restores a backup to any point in time, as a file or into a running database'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "init" -d 'Writes the configurations, certificates and tokens of a cluster'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "sites" -d 'Lists the sites that sync into a central database, with problems first'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "run" -d 'Restores an application\'s SQLite file, runs the application, and backs it up'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "dismiss" -d 'Acknowledges a finding about a past or intended state, so that it ends'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "compact" -d 'Frees disk space: drops the log that all copies and the backup have, and vacuums every copy'
complete -c syncline -n "__fish_syncline_needs_command" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand demo" -l port -d 'The first node\'s client port. The other nodes use the next two; each admin port is 10 higher. `failover` also uses the six after those' -r
complete -c syncline -n "__fish_syncline_using_subcommand demo" -l for -d 'Ends by itself after this time, such as 30s' -r
complete -c syncline -n "__fish_syncline_using_subcommand demo" -l no-traffic -d 'Writes nothing after the data is loaded'
complete -c syncline -n "__fish_syncline_using_subcommand demo" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand serve" -s c -l config -d 'The configuration, or its folder. Without it: the one that `init` wrote into the working directory, or else one database `main`, a writer on `sqlite:main.db`' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l data-dir -d 'Where the node keeps its own files' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l listen -d 'The client address. Default: 127.0.0.1:8080' -r
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l admin-listen -d 'The admin address. Default: 127.0.0.1:8079' -r
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l peer-listen -d 'A further address at which other nodes can connect; by default they use `--listen`' -r
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l follow -d 'Follows the node at this address (`http(s)://HOST:PORT[/DATABASE]`), with a copy in `--data-dir`' -r
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l copy-file -d 'Keeps a follower\'s copy in this new file, which other programs can read with SQLite. Needs `--follow`, or a follower\'s configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l mirror -d 'Mirrors this SQLite file, which an application keeps writing. With `--follow`: once this node is promoted' -r
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l log-format -d 'How log lines are written' -r -f -a "text\t'For people'
json\t'Prints one JSON object per line'"
complete -c syncline -n "__fish_syncline_using_subcommand serve" -l take-over -d 'Takes over from a writer that seems alive, and fences it'
complete -c syncline -n "__fish_syncline_using_subcommand serve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand shell" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand shell" -s c -l command -d 'Runs this SQL and exits; without it, statements are read from standard input' -r
complete -c syncline -n "__fish_syncline_using_subcommand shell" -l format -d 'How results are written' -r -f -a "table\t'Aligned columns'
csv\t'With a header line'
json\t'One JSON object per row'
line\t'Each value on a line of its own, after its column\'s name'"
complete -c syncline -n "__fish_syncline_using_subcommand shell" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand status" -l database -d 'Shows and checks only this database. A /NAME at the end of the URL does not narrow the status' -r
complete -c syncline -n "__fish_syncline_using_subcommand status" -l watch -d 'Refreshes the status every second'
complete -c syncline -n "__fish_syncline_using_subcommand status" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand status" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand health" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand health" -l role -d 'Also checks that the named database, or else every configured one, is ready in this role' -r -f -a "writer\t'To write'
reader\t'To read; other nodes write'"
complete -c syncline -n "__fish_syncline_using_subcommand health" -l max-stale -d 'Also checks that the data is no staler than this, such as 5s' -r
complete -c syncline -n "__fish_syncline_using_subcommand health" -l local -d 'For a probe on the same host: uses TLS if the node does, and accepts any certificate. The URL must name a loopback address'
complete -c syncline -n "__fish_syncline_using_subcommand health" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand explain" -s c -l config -d 'The configuration file. Default: the same as for `serve`' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand explain" -l database -d 'The same as the argument DATABASE' -r
complete -c syncline -n "__fish_syncline_using_subcommand explain" -l from -d 'An earlier configuration: says what changes from it, and how to get there' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand explain" -l for-writers -d 'A SQLite file: says what the preset `writers` would refuse in it, and exits with 1 if there is anything' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand explain" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand explain" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand config; and not __fish_seen_subcommand_from check show help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand config; and not __fish_seen_subcommand_from check show help" -f -a "check" -d 'Reports every problem in the configuration'
complete -c syncline -n "__fish_syncline_using_subcommand config; and not __fish_seen_subcommand_from check show help" -f -a "show" -d 'Prints the resolved configuration with the origin of each value; secrets are hidden'
complete -c syncline -n "__fish_syncline_using_subcommand config; and not __fish_seen_subcommand_from check show help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from check" -s c -l config -d 'The configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from check" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from show" -s c -l config -d 'The configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from show" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "check" -d 'Reports every problem in the configuration'
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "show" -d 'Prints the resolved configuration with the origin of each value; secrets are hidden'
complete -c syncline -n "__fish_syncline_using_subcommand config; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand import" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l csv -d 'The rows of this CSV file, `-` for standard input; gzip is recognised' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand import" -l jsonl -d 'The objects in this file of JSON Lines or with a JSON array, `-` for standard input; gzip is recognised' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand import" -l sqlite -d 'Tables, indexes, views and triggers of this SQLite file, with all rows' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand import" -l table -d 'The table for the rows of the CSV or JSON file; created if missing' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l encoding -d 'The encoding of a file without a byte order mark, such as windows-1252; UTF-8 if not given' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l delimiter -d 'The field delimiter: a character, or `tab`; detected if not given' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l quote -d '`none` reads quotation marks as ordinary text; `double` confirms that they enclose fields' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l skip -d 'How many lines to skip before the header, such as a title; detected if not given' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l null -d 'Reads this text as NULL, like an unquoted empty field. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l decimal -d 'The decimal separator: `,` reads 1.234,50 and `.` reads 1,234.50. Without it, only an unambiguous comma between semicolons is read' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l types -d 'Types of columns, in place of those that the values suggest: zip=TEXT,price=REAL' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l columns -d 'The columns\' names in the file\'s order, in place of those on its first line' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l primary-key -d 'The primary key of a created table, separated by commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l exclude -d 'Leaves this table or trigger of the SQLite file out; may be given several times, or with commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l batch -d 'How much goes into one request, and so into one transaction. It is halved when a node or a proxy refuses it' -r
complete -c syncline -n "__fish_syncline_using_subcommand import" -l no-header -d 'The first line holds values, not names'
complete -c syncline -n "__fish_syncline_using_subcommand import" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand import" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand verify" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand verify" -l adopt -d 'Commits rows that were changed outside Syncline'
complete -c syncline -n "__fish_syncline_using_subcommand verify" -l repair -d 'Undoes changes that were made outside Syncline'
complete -c syncline -n "__fish_syncline_using_subcommand verify" -l all -d 'Checks every database of the node, and in a cluster every node\'s copy. Exits with 1 unless all agree'
complete -c syncline -n "__fish_syncline_using_subcommand verify" -l json -d 'Prints one JSON object for each copy, and with --all a summary'
complete -c syncline -n "__fish_syncline_using_subcommand verify" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "list" -d 'Lists the held entries, grouped under the conflict that caused them'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "show" -d 'Shows an entry with its changes, and the current rows that are in its way'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "replay" -d 'Applies an entry as a new commit at the writer, or all entries that are safe to apply'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "resolve" -d 'When an entry cannot be replayed as it is: commits your statements in its place'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "discard" -d 'Deletes an entry'
complete -c syncline -n "__fish_syncline_using_subcommand held; and not __fish_seen_subcommand_from list show replay resolve discard help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from list" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from list" -l all -d 'Does not shorten a long list'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from list" -l json -d 'Prints one JSON object per line, for every entry'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from show" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from show" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from show" -l sql -d 'Prints the entry as statements that you can edit and pass to `held resolve`'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from show" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l set -d 'With many writers, supplies a column that was added after the entry was written. VALUE is an SQL literal or plain text. Repeat the option for more columns' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l all -d 'Replays all entries in order. Skips those that would overwrite newer values, delete changed rows or revive deleted rows, and what builds on them. Exits with 4 if any remain'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l dry-run -d 'With --all, reports what would happen, and changes nothing'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l force -d 'Replays one entry even if it may reach a row or a value that its writer never saw, and first prints those values. With --all, adds only the entries for which that check is in doubt'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from replay" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from resolve" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from resolve" -l sql -d 'The file with the statements, or `-` for standard input. They run as one transaction' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from resolve" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from resolve" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from discard" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from discard" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from discard" -l dependents -d 'Also deletes all entries that build on this one'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from discard" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "list" -d 'Lists the held entries, grouped under the conflict that caused them'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "show" -d 'Shows an entry with its changes, and the current rows that are in its way'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "replay" -d 'Applies an entry as a new commit at the writer, or all entries that are safe to apply'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "resolve" -d 'When an entry cannot be replayed as it is: commits your statements in its place'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "discard" -d 'Deletes an entry'
complete -c syncline -n "__fish_syncline_using_subcommand held; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand promote" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand promote" -l to -d 'The node to promote. Outside a cluster, this must be the node at URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand promote" -l accept-loss -d 'Proceeds although acknowledged writes may be lost'
complete -c syncline -n "__fish_syncline_using_subcommand promote" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "status" -d 'When you wonder how a cluster is doing: shows nodes, leaders, and what is wrong. Outside a cluster: a leader\'s followers'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "add" -d 'Makes a running node a voter, and a member of the databases that it has'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "remove" -d 'Takes a node out of the cluster. Outside a cluster: takes a stopped follower off the leader\'s list. Also removes a retired destination or writer'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "set" -d 'Changes a database\'s acknowledge level, or where leaders should be, without a restart. Outside a cluster: a leader\'s level'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "drain" -d 'Moves all databases that were created at run time off a node, and places no new ones there'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "recover" -d 'Shows the databases that have lost too many copies, and what may be lost if they continue'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "reset" -d 'Makes a stopped node leave its cluster, and keeps its databases. Run it on all survivors to form the cluster again'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and not __fish_seen_subcommand_from status add remove set drain recover reset help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from status" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from status" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from status" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from add" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from remove" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from remove" -l accept-loss -d 'Removes a node although acknowledged writes exist only there, or the last follower that confirms writes'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from remove" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from set" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from set" -l acknowledge -d '`disk`, `followers(N)`, `quorum` or `all`, which overrides the configuration; `configured` removes the override' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from set" -l prefer -d 'The nodes that should lead; `none` clears the list. If no database is named, it is the default of all' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from set" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from set" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from drain" -l undo -d 'Lets the node have copies again'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from drain" -l no-wait -d 'Returns at once. The copies keep moving in the background'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from drain" -l accept-loss -d 'Goes on although the backup lacks acknowledged writes of this node'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from drain" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from drain" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from recover" -l accept-loss -d 'Continues each listed database with its most advanced copy, although acknowledged writes may be lost'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from recover" -l forget-missing -d 'Stops reporting the databases of which no copy was found after a reset. Their backups stay'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from recover" -l yes -d 'Does not ask for confirmation'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from recover" -l json -d 'Prints one JSON object per line: the plan, and then the outcome for each database'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from recover" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from reset" -s c -l config -d 'The node\'s configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from reset" -l without -d 'Lets the cluster form without these lost nodes, and without the writes that only they have. Give it at one survivor' -r
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from reset" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "status" -d 'When you wonder how a cluster is doing: shows nodes, leaders, and what is wrong. Outside a cluster: a leader\'s followers'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "add" -d 'Makes a running node a voter, and a member of the databases that it has'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "remove" -d 'Takes a node out of the cluster. Outside a cluster: takes a stopped follower off the leader\'s list. Also removes a retired destination or writer'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "set" -d 'Changes a database\'s acknowledge level, or where leaders should be, without a restart. Outside a cluster: a leader\'s level'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "drain" -d 'Moves all databases that were created at run time off a node, and places no new ones there'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "recover" -d 'Shows the databases that have lost too many copies, and what may be lost if they continue'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "reset" -d 'Makes a stopped node leave its cluster, and keeps its databases. Run it on all survivors to form the cluster again'
complete -c syncline -n "__fish_syncline_using_subcommand cluster; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "create" -d 'Creates a database: empty, as a copy of another, or from a backup'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "list" -d 'Lists the databases, problems first. Exits with 1 if one has a problem'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "move" -d 'Moves a database to other nodes, or changes its number of copies'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "drop" -d 'Drops a database. It can be brought back for template.keep_dropped'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "undrop" -d 'Brings a dropped database back'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "purge" -d 'Deletes the files of a dropped database now. Its backups stay'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "run" -d 'Runs a script on many databases, in one transaction and exactly once on each'
complete -c syncline -n "__fish_syncline_using_subcommand database; and not __fish_seen_subcommand_from create list move drop undrop purge run help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l copies -d 'How many nodes store the database. Default: template.copies' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l to -d 'Pins it to these nodes' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l from -d 'Starts it as a copy of this database' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l from-backup -d 'Starts it from this backup, which the node reads: a folder there, or s3://, gs:// or az://' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l at -d 'The point in time to restore: an RFC 3339 time, or an age such as 5m. Default: the newest' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -l yes -d 'Creates the first database without asking, although clients must then name their database'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from create" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l prefix -d 'Only the databases whose names have this prefix' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l sort -d 'Lists the databases with the largest figure first, instead of those with problems' -r -f -a "size\t''
writes\t''
backup-age\t''"
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l dropped -d 'Lists the dropped databases that can still be brought back'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l all -d 'Prints every row at a terminal, too. Without it, a terminal gets the first 40'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l to -d 'Pins it to these nodes, and deletes its copies on all others' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l copies -d 'How many nodes store the database' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l anywhere -d 'Unpins it, so that the cluster chooses its nodes'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l no-wait -d 'Returns at once. The copies keep moving in the background'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -l accept-loss -d 'Goes on although the backup lacks acknowledged writes of a node that gives up its copy'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from move" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from drop" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from drop" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from drop" -l yes -d 'Drops it without asking'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from drop" -l accept-loss -d 'Drops it although its backup lacks acknowledged writes. Its files are then kept until you purge it'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from drop" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from undrop" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from undrop" -l id -d 'Which of several dropped databases of this name, as `list --dropped` shows it' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from undrop" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from undrop" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -l id -d 'Its id, as `list --dropped` shows it. Required if the name was reused' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -l yes -d 'Purges it without asking'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -l accept-loss -d 'Also deletes held entries, and acknowledged writes that its backup lacks'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from purge" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l file -d 'Reads the statements from a file, or with - from standard input' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l match -d 'The databases whose names match, such as \'tenant_*\'; * stands for any text. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l name -d 'The name under which the script is recorded. Default: a hash of its text' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l jobs -d 'How many databases run it at a time' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l clients -d 'Where SQL is sent; the next address is used when one fails. Default: the client address of the node' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l retry-for -d 'How long to retry a database that is busy or unavailable' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l timeout -d 'How long to wait for one answer' -r
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l all -d 'Every database that `database list` shows, also those of the configuration'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l amend -d 'Corrects the script of this --name. Databases that ran an earlier text only record the new one'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l dry-run -d 'Checks the syntax, lists the databases that would run it, and changes nothing'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l no-foreign-key-check -d 'Commits a script that runs with foreign keys off, even if rows then refer to missing ones'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -l json -d 'One JSON object for each database, and a summary'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from run" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "create" -d 'Creates a database: empty, as a copy of another, or from a backup'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "list" -d 'Lists the databases, problems first. Exits with 1 if one has a problem'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "move" -d 'Moves a database to other nodes, or changes its number of copies'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "drop" -d 'Drops a database. It can be brought back for template.keep_dropped'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "undrop" -d 'Brings a dropped database back'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "purge" -d 'Deletes the files of a dropped database now. Its backups stay'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "run" -d 'Runs a script on many databases, in one transaction and exactly once on each'
complete -c syncline -n "__fish_syncline_using_subcommand database; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand resolve" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand resolve" -l keep -d 'Which side to keep' -r -f -a "node\t'This node\'s copy'
backing\t'The contents of the backing database'
peer\t'The history of the other node, which `status` names'
source\t'At a mirror: what the application\'s file has now'"
complete -c syncline -n "__fish_syncline_using_subcommand resolve" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand adopt" -l exclude -d 'Leaves this table as it is; may be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand adopt" -l yes -d 'Carries out the plan. Without it, the plan is only printed'
complete -c syncline -n "__fish_syncline_using_subcommand adopt" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand adopt" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand release" -l slot -d 'Drops only this replication slot of `sync --log`, so that the server can remove the log that the slot retains' -r
complete -c syncline -n "__fish_syncline_using_subcommand release" -l yes -d 'Carries out the plan. Without it, the plan is only printed'
complete -c syncline -n "__fish_syncline_using_subcommand release" -l accept-loss -d 'Also deletes held writes'
complete -c syncline -n "__fish_syncline_using_subcommand release" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand release" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l database -d 'The database on each side that is a node. You can also append /NAME to a node\'s URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l tables -d 'Only these tables, separated by commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l exclude -d 'Not this table; may be given several times, or with commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l where -d 'Only rows of a table for which an SQL condition holds, on both sides: --where \'orders:year >= 2024\'. If you give several for one table, all of them must hold' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l columns -d 'Only these columns of a table (and its key), separated by commas: --columns orders.state,orders.total' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l site -d 'Treats A as one of many sites: only the rows of B with this value are read and written. The column exists only in B, where it is part of every key' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l proxy -d 'Connects to http(s) addresses through this HTTP proxy: http://HOST:PORT, with a login before the host if it needs one. With `env`, the variables https_proxy, http_proxy, all_proxy and no_proxy decide' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l rows -d 'How many differing rows of a table are printed; 0: all' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l settle -d 'Rechecks differences after this time, for a B that follows A with a delay' -r
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l types -d 'Prints the type as which each column was compared'
complete -c syncline -n "__fish_syncline_using_subcommand diff" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand diff" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l database -d 'The database on each side that is a node. You can also append /NAME to a node\'s URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -s c -l config -d 'A file with [[sync]] tables, all of which are followed' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l tables -d 'Only these tables, separated by commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l exclude -d 'Not this table; may be given several times, or with commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l where -d 'Only rows of a table for which an SQL condition holds, on both sides: --where \'orders:year >= 2024\'. If you give several for one table, all of them must hold' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l columns -d 'Only these columns of a table (and its key), separated by commas: --columns orders.state,orders.total' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l site -d 'Treats A as one of many sites: only the rows of B with this value are read and written. The column exists only in B, where it is part of every key' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l slot -d 'With --log: creates or uses this permanent replication slot of PostgreSQL, so that a restart needs no comparison' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l publication -d 'With --log: reads this publication of PostgreSQL with pgoutput, instead of using test_decoding' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l ignore-statements -d 'With --log: ignores the statements in MySQL\'s log that write this table, instead of comparing every table' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l accept-difference -d 'With --finish: accepts a difference of B\'s schema by the name in the error, such as trigger:orders.audit. A name\'s beginning, such as trigger:orders or trigger, accepts all that it covers. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l metrics-listen -d 'With --log: serves Prometheus metrics at http://ADDR/metrics, without authentication' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l every -d 'The pause between two rounds. With --log, the default is 10ms' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l version-column -d 'A column that grows with every insert and update across the whole table: a number from one sequence, or the time of the change. A per-row counter (an optimistic lock) does not qualify. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l overlap -d 'How long a transaction may stay open after taking a version (detected automatically on PostgreSQL)' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l walk -d 'The period over which a table is fully compared, a part in each round, with --log or a version column' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l state -d 'Keeps the position in this file, and makes no table in B for it' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l max-delete -d 'Stops before more of a table than this is deleted: a number of rows, or a share. TABLE=LIMIT gives one table its own limit, and may be given several times. The default is 20%; with --follow or --site, it is a fifth of all rows, or half of a table' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l limit-rate -d 'The maximum traffic of each connection, both directions together, such as 1MiB/s. Between two files, the rate at which rows are written' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l proxy -d 'Connects to http(s) addresses through this HTTP proxy: http://HOST:PORT, with a login before the host if it needs one. With `env`, the variables https_proxy, http_proxy, all_proxy and no_proxy decide' -r
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l follow -d 'Repeats until it is stopped. A table that cannot be synced is paused while the others continue'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l log -d 'Follows the log of PostgreSQL, MySQL, MariaDB or a node until it is stopped, and reads only the rows that changed'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l allow-triggers -d 'With --log: loads tables although B has triggers that run on the copied rows'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l finish -d 'Cuts over after you have stopped the application: catches up, compares all rows, moves the sequences, and checks that nobody wrote to A meanwhile. Implies --log, and drops the slot on success'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l undo-finish -d 'Only removes the record of --finish, for example after a rehearsal, and exits. The next sync undoes B\'s own writes'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l dry-run -d 'Writes nothing; says what would change'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l create -d 'Adds the tables and columns that B lacks. Never drops anything'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l constraints -d 'With --create and --site: new central tables also get A\'s unique keys and foreign keys, which then bind all sites'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l yes -d 'Deletes rows without the limit of --max-delete. In a single run, it also confirms that a copy may overwrite its source'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l force-retry -d 'Retries all held rows now, including the large ones'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand sync" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand token; and not __fish_seen_subcommand_from create list revoke help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand token; and not __fish_seen_subcommand_from create list revoke help" -f -a "create" -d 'Creates a token and prints it once'
complete -c syncline -n "__fish_syncline_using_subcommand token; and not __fish_seen_subcommand_from create list revoke help" -f -a "list" -d 'Lists tokens with their scopes and expiry'
complete -c syncline -n "__fish_syncline_using_subcommand token; and not __fish_seen_subcommand_from create list revoke help" -f -a "revoke" -d 'Revokes a token. Once one node of a cluster has the changed file, all refuse the token'
complete -c syncline -n "__fish_syncline_using_subcommand token; and not __fish_seen_subcommand_from create list revoke help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -l scope -d 'What it may do, DATABASE:SCOPE[,SCOPE]: read, write, ddl, feed, monitor, replicate, admin. * stands for all databases, and PREFIX* for those whose names have this prefix. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -l site -d 'Binds the token to one site\'s rows at a gateway. Give it *:write to sync, or *:ddl to sync with --create' -r
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -l expires -d 'When it expires: a time from now, such as 30d, or a date, such as 2027-01-31' -r
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -l file -d 'The tokens file' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -s c -l config -d 'Uses the auth.tokens_file of this configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -l dir -d 'The folder of `init`, for the files of all its nodes. Default: SYNCLINE_DIR' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from create" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from list" -l file -d 'The tokens file' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from list" -s c -l config -d 'Uses the auth.tokens_file of this configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from list" -l dir -d 'The folder of `init`, for the files of all its nodes. Default: SYNCLINE_DIR' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from list" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from revoke" -l file -d 'The tokens file' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from revoke" -s c -l config -d 'Uses the auth.tokens_file of this configuration' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from revoke" -l dir -d 'The folder of `init`, for the files of all its nodes. Default: SYNCLINE_DIR' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from revoke" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from help" -f -a "create" -d 'Creates a token and prints it once'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from help" -f -a "list" -d 'Lists tokens with their scopes and expiry'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from help" -f -a "revoke" -d 'Revokes a token. Once one node of a cluster has the changed file, all refuse the token'
complete -c syncline -n "__fish_syncline_using_subcommand token; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -l listen -d 'Where diff and sync connect' -r
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -s c -l config -d 'A configuration file. A gateway uses `[tls]`, `[auth]`, `[limits]`, node.listen and node.hosts' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -l tables -d 'Serves only these tables, separated by commas. Clients cannot see, read, write or create any other' -r
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -l exclude -d 'Does not serve this table; may be given several times, or with commas' -r
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -l log-format -d 'How log lines are written' -r -f -a "text\t'For people'
json\t'Prints one JSON object per line'"
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -l read-only -d 'Refuses all writes'
complete -c syncline -n "__fish_syncline_using_subcommand gateway" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand forward" -l database -d 'The database to forward, and its name at the destinations. A /NAME at the end of FROM takes precedence' -r
complete -c syncline -n "__fish_syncline_using_subcommand forward" -l name -d 'This forwarder\'s name in the node\'s status' -r
complete -c syncline -n "__fish_syncline_using_subcommand forward" -l heartbeat -d 'How often to publish a heartbeat while idle. Use the same value as the destinations\' `heartbeat`' -r
complete -c syncline -n "__fish_syncline_using_subcommand forward" -l log-format -d 'How log lines are written' -r -f -a "text\t'For people'
json\t'Prints one JSON object per line'"
complete -c syncline -n "__fish_syncline_using_subcommand forward" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and not __fish_seen_subcommand_from list show resolve help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and not __fish_seen_subcommand_from list show resolve help" -f -a "list" -d 'Lists the conflicts'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and not __fish_seen_subcommand_from list show resolve help" -f -a "show" -d 'Shows all values of one conflict in full'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and not __fish_seen_subcommand_from list show resolve help" -f -a "resolve" -d 'When writers have changed the same value: keeps one of them, at all writers'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and not __fish_seen_subcommand_from list show resolve help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from list" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from list" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from show" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from show" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from resolve" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from resolve" -l take -d 'Keeps the value of this writer' -r
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from resolve" -l value -d 'Another value. It is text, which the column\'s type converts as in SQL' -r
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from resolve" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from help" -f -a "list" -d 'Lists the conflicts'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from help" -f -a "show" -d 'Shows all values of one conflict in full'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from help" -f -a "resolve" -d 'When writers have changed the same value: keeps one of them, at all writers'
complete -c syncline -n "__fish_syncline_using_subcommand conflicts; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand lock" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand lock" -l ttl -d 'How long the lock outlives this process. It is renewed after a third of that' -r
complete -c syncline -n "__fish_syncline_using_subcommand lock" -l wait -d 'How long to wait for the lock before exiting with 1' -r
complete -c syncline -n "__fish_syncline_using_subcommand lock" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand end; and not __fish_seen_subcommand_from lock transaction help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand end; and not __fish_seen_subcommand_from lock transaction help" -f -a "lock" -d 'Takes a lock from its holder, whose writes are refused from then on'
complete -c syncline -n "__fish_syncline_using_subcommand end; and not __fish_seen_subcommand_from lock transaction help" -f -a "transaction" -d 'Finishes a prepared transaction as its deciding database says'
complete -c syncline -n "__fish_syncline_using_subcommand end; and not __fish_seen_subcommand_from lock transaction help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from lock" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from lock" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from transaction" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from transaction" -l commit -d 'Commits this database\'s part if the deciding one gives no answer'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from transaction" -l abort -d 'Drops this database\'s part if the deciding one gives no answer'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from transaction" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from help" -f -a "lock" -d 'Takes a lock from its holder, whose writes are refused from then on'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from help" -f -a "transaction" -d 'Finishes a prepared transaction as its deciding database says'
complete -c syncline -n "__fish_syncline_using_subcommand end; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand export" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand export" -l to -d 'The new file' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand export" -l json -d 'Prints the result as JSON'
complete -c syncline -n "__fish_syncline_using_subcommand export" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l to -d 'A folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l every -d 'With --follow: how far the backup may be behind' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l keep-for -d 'How far back in time you can restore. A longer period that the backup has recorded takes precedence. Default: 7d with --follow, otherwise the backup\'s own period' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l key-file -d 'Encrypts with the key in this file' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l data-dir -d 'With a file: where Syncline keeps its copy, so that the next backup stores only the changes. Default: FILE-syncline' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l follow -d 'Keeps backing up new commits until you stop it'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l keep-source -d 'With a file: stores it as the newest version, even if it may be older than the backup or unrelated'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -l json -d 'Prints the result as JSON; with --follow, the log'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -a "list" -d 'Shows the time range that a backup can restore, and its branches if there are several'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -a "keep" -d 'When several nodes have written to one backup: chooses the branch to restore. Deletes no commit'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -a "verify" -d 'When you must know that a backup restores: replays and checks all of it. Needs room for one copy in TMPDIR'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -a "expire" -d 'Shortens a backup\'s retention period, and deletes the objects that have expired. Works on a full store'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and not __fish_seen_subcommand_from list keep verify expire help" -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from list" -l key-file -d 'The key of an encrypted backup' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from list" -l branch -d 'Shows the time range of this branch' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from list" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from list" -l schema -d 'Also reads all commits, and lists those that changed the schema'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from list" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from keep" -l key-file -d 'The key of an encrypted backup' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from keep" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from keep" -l dry-run -d 'Only shows which commits a restore would leave out'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from keep" -l yes -d 'Closes the other branches without asking'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from keep" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from verify" -l key-file -d 'The key of an encrypted backup' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from verify" -l max-age -d 'Also fails if the last stored commit is older than this, even if the database is idle' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from verify" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from verify" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -l key-file -d 'The key of an encrypted backup' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -l keep-for -d 'The period to keep, counted back from the last stored commit' -r
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -l dry-run -d 'Only shows what would be deleted'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -l yes -d 'Deletes without asking'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from expire" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from help" -f -a "list" -d 'Shows the time range that a backup can restore, and its branches if there are several'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from help" -f -a "keep" -d 'When several nodes have written to one backup: chooses the branch to restore. Deletes no commit'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from help" -f -a "verify" -d 'When you must know that a backup restores: replays and checks all of it. Needs room for one copy in TMPDIR'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from help" -f -a "expire" -d 'Shortens a backup\'s retention period, and deletes the objects that have expired. Works on a full store'
complete -c syncline -n "__fish_syncline_using_subcommand backup; and __fish_seen_subcommand_from help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l key-file -d 'The key of an encrypted backup' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l at -d 'The point in time to restore: an RFC 3339 time, or an age such as 5m. Default: the newest' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l position -d 'Restores the state after this commit: its version, or its whole position' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l branch -d 'Restores from this branch: EPOCH-TAG, as `backup list` shows it. Default: the only standing branch' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l to -d 'Writes the restored database to a new SQLite file. If LOCATION is the parent of several backups, name an existing folder, which gets a file for each database' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l into -d 'Restores into a running database, as one new commit: any node\'s admin address, or with /DATABASE. SYNCLINE_TOKEN holds a token with the scope `admin`' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l database -d 'With --into: the database to change. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l tables -d 'With --into: only these tables, with their indexes and triggers' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l as -d 'With one table in --tables: restores its rows to a new table with this name, and leaves the original alone' -r
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l dry-run -d 'Only shows the restore point, and with --into what would change'
complete -c syncline -n "__fish_syncline_using_subcommand restore" -l yes -d 'With --into: commits without asking'
complete -c syncline -n "__fish_syncline_using_subcommand restore" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l node -d 'A node, and the address at which clients and the other nodes reach it: a=https://db1.example:8080. Give three or more for a cluster, or one for a single node' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l out -d 'The folder to write' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand init" -l mirror -d 'An application\'s SQLite file, for `syncline run`. A relative path starts from the application\'s working directory on each machine. Repeat it for further files, and name the main one first' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l host -d 'A further name or IP address of all nodes, such as a load balancer\'s. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l zone -d 'A node\'s zone: nodes that can fail together share one. May be given several times' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l admin-port -d 'A node\'s admin port. Default: the next port below its URL\'s that no node uses' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l days -d 'For how many days the nodes\' certificates are valid. Safari refuses those of more than 825' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l kubernetes -d 'Also writes a deployment to this namespace, for `kubectl apply -k DIR`. Without --node, it has three pods' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l image -d 'The containers\' image. Default: syncline, under Kubernetes with this program\'s version as its tag' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l backup -d 'The bucket to which the containers back up: s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH. With --mirror, the same location as for `syncline run`, which may be a folder that all nodes share' -r
complete -c syncline -n "__fish_syncline_using_subcommand init" -l key-file -d 'With --mirror, encrypts the backup with the key in this file. It is copied into each node\'s folder' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand init" -l backup-credentials -d 'A file with the bucket\'s credentials, as lines such as AWS_ACCESS_KEY_ID=…. It is copied into the folder' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand init" -l add -d 'Adds the nodes to an existing folder. They join its cluster when they start. For containers, the default is one node with the next name'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l replica -d 'With --add: the nodes are read replicas. They follow the single node or the cluster, do not vote, and are never elected'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l renew -d 'Replaces the certificates of all nodes in an existing folder'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l compose -d 'Also writes DIR/compose.yaml. Without --node, the nodes are a, b and c'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l monitoring -d 'Adds a token, a PodMonitor and the alert rules for the Prometheus Operator'
complete -c syncline -n "__fish_syncline_using_subcommand init" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand init" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l max-age -d 'A site is overdue if it has finished no round within this time' -r
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l site -d 'Only this site' -r
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l acknowledge -d 'Accepts that sites no longer fill this table or column, so that it is no problem any more. Without --site, this applies to all sites that report it now' -r
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l proxy -d 'Connects to http(s) addresses through this HTTP proxy: http://HOST:PORT, with a login before the host if it needs one. With `env`, the variables https_proxy, http_proxy, all_proxy and no_proxy decide' -r
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l release -d 'Lets the next source that syncs take over the site, as after a move. Stop the old source first'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l forget -d 'Removes a retired site from the list. Its rows stay in B, unless you add --delete-rows'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l delete-rows -d 'With --forget: also deletes the site\'s rows and saved state, after a preview and a question'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l yes -d 'With --delete-rows: does not ask'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l approve -d 'Lets the site make the deletes and updates that its delete guard has stopped, and prints their numbers. The approval is valid for a day, and only for the source that has asked'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand sites" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand run" -l mirror -d 'The application\'s SQLite file. A missing file is restored, or created if the backup is empty. Repeat it for further files, and name the main one first' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l publish -d 'Passes HTTP requests on to the application at 127.0.0.1:APP_PORT, and holds each answer until what the application has committed is safe. HOST is 0.0.0.0 unless given. Repeat it for further ports' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l trusted-proxy -d 'A load balancer whose X-Forwarded-* headers reach the application, such as 10.0.0.0/8. Repeat it for several' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l backup -d 'A folder, s3://BUCKET/PATH, gs://BUCKET/PATH or az://CONTAINER/PATH' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l key-file -d 'Encrypts the backup with the key in this file' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -s c -l config -d 'A configuration with one or more mirrors, or its folder' -r -F
complete -c syncline -n "__fish_syncline_using_subcommand run" -l data-dir -d 'Where Syncline keeps its own copy. Default with --mirror: FILE-syncline' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l listen -d 'Opens a client address, for reads and followers' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l admin-listen -d 'Opens an admin address, for `status` and metrics. Without --listen or tokens, it serves nothing else' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l wait -d 'How long to wait for another `run` with the same backup or file to end. With 0, takes the backup over at once. With `forever`, this is a standby. In a cluster, also how long the command may take to listen' -r
complete -c syncline -n "__fish_syncline_using_subcommand run" -l log-format -d 'How log lines are written' -r -f -a "text\t'For people'
json\t'Prints one JSON object per line'"
complete -c syncline -n "__fish_syncline_using_subcommand run" -l allow-inexact -d 'Starts the command even if the restored file differs from what the application stored'
complete -c syncline -n "__fish_syncline_using_subcommand run" -l keep-source -d 'Accepts an existing file that may be older than the backup, as the newest version. Use it for one start only'
complete -c syncline -n "__fish_syncline_using_subcommand run" -l start-empty -d 'Starts with an empty database even if the location seems to be a mistake'
complete -c syncline -n "__fish_syncline_using_subcommand run" -l json -d 'The same as --log-format json'
complete -c syncline -n "__fish_syncline_using_subcommand run" -s h -l help -d 'Print help (see more with \'--help\')'
complete -c syncline -n "__fish_syncline_using_subcommand dismiss" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand dismiss" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand dismiss" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand compact" -l database -d 'The database. You can also append /NAME to the URL' -r
complete -c syncline -n "__fish_syncline_using_subcommand compact" -l json -d 'Prints one JSON object per line'
complete -c syncline -n "__fish_syncline_using_subcommand compact" -s h -l help -d 'Print help'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "demo" -d 'Shows three nodes at work on real data'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "serve" -d 'Runs a node'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "shell" -d 'Runs SQL on a node'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "status" -d 'When you wonder how a node is doing: shows its databases, and what needs attention'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "health" -d 'When a probe or a script needs a yes or no: checks that a node is alive or ready'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "explain" -d 'Explains what a configuration guarantees, and what each failure costs'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "config" -d 'Checks or shows a configuration'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "import" -d 'Imports a CSV, JSON or SQLite file into a database'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "verify" -d 'When a node\'s file may be damaged or changed: checks every row against its digest'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "held" -d 'Shows, replays, resolves or discards writes that a node could not apply or had to undo'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "promote" -d 'Makes a reader the writer, or a follower the leader'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "cluster" -d 'Shows or changes a cluster\'s nodes, or a leader\'s followers'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "database" -d 'Creates, lists, moves and drops databases, and runs a script on many'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "resolve" -d 'When a database was restored or has two histories: chooses which side to keep'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "adopt" -d 'Turns an existing PostgreSQL database into a backing database'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "release" -d 'Removes Syncline\'s objects, or one slot, from PostgreSQL. The rows stay'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "diff" -d 'When two databases should be equal: compares them, and lists the rows that differ'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "sync" -d 'Makes one database equal to another'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "token" -d 'Creates, lists or revokes the tokens of a node or gateway'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "gateway" -d 'Serves a database to remote `diff` and `sync`, transferring only what differs'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "forward" -d 'Publishes the commits of a node or a backing database to a queue'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "conflicts" -d 'Lists or decides the conflicts between many writers'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "lock" -d 'Runs a command under a distributed lock, so that only one machine runs it at a time'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "end" -d 'Ends a lock or a prepared transaction'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "export" -d 'Writes a consistent snapshot of a database to a plain SQLite file'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "backup" -d 'Backs a database up to a folder or a bucket, or lists or verifies a backup'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "restore" -d 'Restores a backup to any point in time, as a file or into a running database'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "init" -d 'Writes the configurations, certificates and tokens of a cluster'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "sites" -d 'Lists the sites that sync into a central database, with problems first'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "run" -d 'Restores an application\'s SQLite file, runs the application, and backs it up'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "dismiss" -d 'Acknowledges a finding about a past or intended state, so that it ends'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "compact" -d 'Frees disk space: drops the log that all copies and the backup have, and vacuums every copy'
complete -c syncline -n "__fish_syncline_using_subcommand help; and not __fish_seen_subcommand_from demo serve shell status health explain config import verify held promote cluster database resolve adopt release diff sync token gateway forward conflicts lock end export backup restore init sites run dismiss compact help" -f -a "help" -d 'Print this message or the help of the given subcommand(s)'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "check" -d 'Reports every problem in the configuration'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from config" -f -a "show" -d 'Prints the resolved configuration with the origin of each value; secrets are hidden'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from held" -f -a "list" -d 'Lists the held entries, grouped under the conflict that caused them'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from held" -f -a "show" -d 'Shows an entry with its changes, and the current rows that are in its way'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from held" -f -a "replay" -d 'Applies an entry as a new commit at the writer, or all entries that are safe to apply'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from held" -f -a "resolve" -d 'When an entry cannot be replayed as it is: commits your statements in its place'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from held" -f -a "discard" -d 'Deletes an entry'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "status" -d 'When you wonder how a cluster is doing: shows nodes, leaders, and what is wrong. Outside a cluster: a leader\'s followers'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "add" -d 'Makes a running node a voter, and a member of the databases that it has'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "remove" -d 'Takes a node out of the cluster. Outside a cluster: takes a stopped follower off the leader\'s list. Also removes a retired destination or writer'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "set" -d 'Changes a database\'s acknowledge level, or where leaders should be, without a restart. Outside a cluster: a leader\'s level'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "drain" -d 'Moves all databases that were created at run time off a node, and places no new ones there'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "recover" -d 'Shows the databases that have lost too many copies, and what may be lost if they continue'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from cluster" -f -a "reset" -d 'Makes a stopped node leave its cluster, and keeps its databases. Run it on all survivors to form the cluster again'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "create" -d 'Creates a database: empty, as a copy of another, or from a backup'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "list" -d 'Lists the databases, problems first. Exits with 1 if one has a problem'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "move" -d 'Moves a database to other nodes, or changes its number of copies'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "drop" -d 'Drops a database. It can be brought back for template.keep_dropped'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "undrop" -d 'Brings a dropped database back'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "purge" -d 'Deletes the files of a dropped database now. Its backups stay'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from database" -f -a "run" -d 'Runs a script on many databases, in one transaction and exactly once on each'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from token" -f -a "create" -d 'Creates a token and prints it once'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from token" -f -a "list" -d 'Lists tokens with their scopes and expiry'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from token" -f -a "revoke" -d 'Revokes a token. Once one node of a cluster has the changed file, all refuse the token'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from conflicts" -f -a "list" -d 'Lists the conflicts'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from conflicts" -f -a "show" -d 'Shows all values of one conflict in full'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from conflicts" -f -a "resolve" -d 'When writers have changed the same value: keeps one of them, at all writers'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from end" -f -a "lock" -d 'Takes a lock from its holder, whose writes are refused from then on'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from end" -f -a "transaction" -d 'Finishes a prepared transaction as its deciding database says'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from backup" -f -a "list" -d 'Shows the time range that a backup can restore, and its branches if there are several'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from backup" -f -a "keep" -d 'When several nodes have written to one backup: chooses the branch to restore. Deletes no commit'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from backup" -f -a "verify" -d 'When you must know that a backup restores: replays and checks all of it. Needs room for one copy in TMPDIR'
complete -c syncline -n "__fish_syncline_using_subcommand help; and __fish_seen_subcommand_from backup" -f -a "expire" -d 'Shortens a backup\'s retention period, and deletes the objects that have expired. Works on a full store'
