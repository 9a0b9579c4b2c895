//! The texts of `margay explain` for M120..M129: errors in the configuration and on the command line.

use super::Explanation;

pub(super) const FILE_UNREADABLE: Explanation = Explanation {
    meaning: "A file cannot be read: the configuration file, a profile, or a file that an option names, such as the \
              options of a machine. The details of the message give its path and the reason.",
    danger: "None. A node does not start with half of its settings.",
    done: "Margay changed nothing.",
    remedy: "Correct the path, or let this user read the file. A relative path starts at the current directory, which \
             is `/` under a service manager: use an absolute path there.",
    avoid: "Do not leave the option out to get going: the node would run with other settings than you expect.",
    concerns: &["--config", "--profile", "--options", "margay check config"],
};

pub(super) const FILE_MALFORMED: Explanation = Explanation {
    meaning: "The file is not valid TOML, or it has a value of a type that no setting has, such as a list. The line is \
              named beside the code. The code is also used for other files that cannot be parsed: the options of a \
              machine, an etcd configuration, or the plan in a folder of `margay dev`.",
    danger: "None. A node does not start with half of its settings.",
    done: "Margay read the rest of the file as well, to report everything that is wrong at once.",
    remedy: "Correct the line. Text needs quotation marks (`listen = \"0.0.0.0:7400\"`), whole numbers do not. \
             `margay check config -c FILE` lists all problems of a file.",
    avoid: "Do not restart the service to find out whether the file is right now. Check it first.",
    concerns: &["--config", "--profile", "margay check config"],
};

pub(super) const UNKNOWN_SETTING: Explanation = Explanation {
    meaning: "There is no setting with that name. It may be misspelled, lack its table, belong to another version, \
              or, in a profile, be outside of the table [node]. Unknown keys below [expects] and [proof] are refused, \
              too. The message proposes the most similar name.",
    danger: "None: the node does not start. If unknown settings were ignored, you would rely on one that does \
             nothing.",
    done: "Margay changed nothing, and checked all other settings.",
    remedy: "Correct the name. `margay config reference` lists all settings. In the environment, names are in upper \
             case with underscores: MARGAY_LOG_SPARES is log.spares.",
    avoid: "Do not delete the line before you know what it was meant to do.",
    concerns: &[
        "--config",
        "--set",
        "margay config reference",
        "margay check config",
    ],
};

pub(super) const VALUE_REFUSED: Explanation = Explanation {
    meaning: "A value is not valid: it is out of range or malformed, names a core that this process may not use, or \
              asks for more shards than a node can have. A command may also name a node that the cluster does not \
              have, a bootstrap may name too many nodes, and a request may be too large to send. The details of the \
              message say where the value comes from and what is wrong with it.",
    danger: "None. Margay never replaces an invalid value by a similar one.",
    done: "Margay refused the value, and did not use it.",
    remedy: "Correct the value. `margay config reference` lists units and ranges. Every source must be valid, even if \
             another one overrides it: a wrong line in a file is refused whatever the environment says.",
    avoid: "Do not set anything without a reason: the defaults are tested most.",
    concerns: &[
        "--set",
        "--cores",
        "margay config reference",
        "margay config show",
        "margay bootstrap",
    ],
};

pub(super) const UNKNOWN_PROFILE: Explanation = Explanation {
    meaning: "This binary has no profile with that name, and there is no file with that name either.",
    danger: "None. A node does not start without the settings of its profile.",
    done: "Margay changed nothing, and checked all other settings.",
    remedy: "Use one of the names that the message lists, or the path of a file with a table [node]. A path in \
             `extends` starts at the folder of the profile that names it. Without --profile, the variable \
             MARGAY_PROFILE names the profile.",
    avoid: "Do not leave the profile out to get going: it was chosen for this kind of machine.",
    concerns: &["--profile", "margay check config", "margay config profile"],
};

pub(super) const PROFILE_OVERRIDDEN: Explanation = Explanation {
    meaning: "A setting is in the profile and in the configuration file, with different values. The file wins. The \
              message names both values and where they are.",
    danger: "The profile's value has no effect. If the profile was tuned for this host, the node may be slower than \
             it was measured to be.",
    done: "Margay uses the value in the file.",
    remedy: "To use the profile's value, remove the setting from the file. To keep the file's value without this \
             warning, give it with --set, or move it to a profile of your own at the end of the list in --profile.",
    avoid: "Do not expect a change of the profile to affect a setting that the file has.",
    concerns: &["--profile", "--config", "margay config show"],
};

pub(super) const NODE_EXPOSED: Explanation = Explanation {
    meaning: "The node has no certificates, and one of `listen`, `http.listen`, `etcd.listen` and `gateway.listen` is \
              not a loopback address. The default of `listen` takes all addresses of the host.",
    danger: "Without TLS, whoever reaches the node could read, change and delete everything.",
    done: "The node did not start. Nothing was changed.",
    remedy: "For a new cluster, make certificates with `margay certs init`, and give each node its own with `margay \
             certs install`. For a cluster on one host, listen on 127.0.0.1. For a cluster that runs without TLS, or \
             a network with only trusted hosts, set `security.mode` to off.",
    avoid: "Do not give certificates to only one member of a cluster without TLS: it could not talk to the others. \
            The chapter on security of the manual has the steps for a running cluster.",
    concerns: &[
        "security.mode",
        "listen",
        "margay certs init",
        "margay certs install",
    ],
};

pub(super) const VALUE_MISSING: Explanation = Explanation {
    meaning: "A required setting is not set. `data`, the directory of the node, is always required. Other settings \
              depend on each other: for example, `cluster.nodes` needs `cluster.name`, and a node with TLS needs a \
              name in `security.admin`. The message names what is missing.",
    danger: "None. The node does not start. A default directory would sooner or later be the wrong one.",
    done: "Margay changed nothing.",
    remedy: "Set what the message names. For the directory, use --data, MARGAY_DATA, or `data` in the file. `margay \
             config show --sources` shows all settings and where they come from.",
    avoid: "For a node that matters, do not use the disk of the operating system: the writes of other programs slow \
            down the log.",
    concerns: &["data", "--data", "MARGAY_DATA", "margay config show"],
};

/// The node was started with a number of shards that its data directory was not made for.
pub(super) const OTHER_SHARD_COUNT: Explanation = Explanation {
    meaning: "The node was started with another number of shards than its data directory was made for. The first \
              start makes one log for each shard, and the number of shards determines which log a group is in. With \
              another number the node would look for groups in the wrong logs.",
    danger: "None: the node did not start.",
    done: "Margay read the manifest and changed nothing.",
    remedy: "Start the node with the number of shards that the message names: that many cores, or `anywhere:` and the \
             number. Without --cores, or with `auto`, the node takes the number from its directory. This version \
             cannot move groups between logs; for another number of shards you need a new node.",
    avoid: "Do not format the directory to change the number: that deletes the node's replicas.",
    concerns: &["--cores", "shards.cores", "margay run"],
};

pub(super) const UNKNOWN_MACHINE: Explanation = Explanation {
    meaning: "This binary does not have the machine that was asked for. This version reports it in other ways: \
              `keyspace create` fails with M152, and groups that exist already are named by M210 or M214; it does not \
              raise this code.",
    danger: "A replica without its machine applies nothing and answers nobody.",
    done: "Margay created nothing.",
    remedy: "Correct the name of the machine, or run a server binary that registers it on every node.",
    avoid: "Do not create the keyspace with another machine to get going: the machine of a keyspace cannot be \
            changed.",
    concerns: &[
        "--machine",
        "margay keyspace create",
        "M152",
        "M210",
        "M214",
    ],
};

/// The result of a command could not be printed.
pub(super) const RESULT_LOST: Explanation = Explanation {
    meaning: "The command did its work, but could not write its result to standard output. Usually the output goes to \
              a file and the disk is full. A command that writes files, such as man pages, service units or a debug \
              archive, reports this code if it cannot write them.",
    danger: "A script that reads the file finds nothing, or only a part.",
    done: "The command did everything except write its result. A reader that closes its end of a pipe early is not an \
           error.",
    remedy: "Free some space, or send the output to a place that this user may write to, and repeat the command. If \
             the command changes data, check first whether you want that change a second time.",
    avoid: "Do not assume that the list is complete because the file ends.",
    concerns: &["--output"],
};

/// The command line is not valid.
pub(super) const MISUSED: Explanation = Explanation {
    meaning: "The command line has an unknown command or option, lacks an argument, or has options that exclude each \
              other. Most such errors show this code only with `-o json`.",
    danger: "None. Nothing was changed.",
    done: "Margay named the word that is wrong or missing.",
    remedy: "Read the help of the command, which lists its arguments and options.",
    avoid: "Do not leave out the two dashes that end the options, if a key or value begins with a dash.",
    concerns: &["--output"],
};
