"""Episodes on brokers with users: an admin changes ACLs and credentials, users log in, and one sends requests that the ACLs decide."""

import os
import re

from . import codec, generate, scram
from .episode import Episode
from .side import Side

APIS = ("CreateAcls", "DeleteAcls", "DescribeAcls", "AlterUserScramCredentials", "DescribeUserScramCredentials")
# The harness repeats the share requests and would need more rights for that. The others would change the brokers for later episodes.
NOT_FOR_USER = re.compile(r"Sasl|Share(GroupHeartbeat|Fetch)|.*Alter(Configs|ClientQuotas)")
KAFKA_SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS;User:admin",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
    "listener.name.sasl_plaintext.sasl.enabled.mechanisms": "SCRAM-SHA-256,SCRAM-SHA-512",
    **{
        f"listener.name.sasl_plaintext.scram-sha-{bits}.sasl.jaas.config": "org.apache.kafka.common.security.scram.ScramLoginModule required;"
        for bits in scram.BITS.values()
    },
}
PASSWORDS = ("first password", "second password")
# The credentials of these users change. The user "worker" keeps its own, and sends the requests.
USERS = ("anna", "ben")
TOPIC, GROUP, CLUSTER, TRANSACTION = 2, 3, 4, 5
ANY, MATCH, LITERAL, PREFIXED = 1, 2, 3, 4
DENY, ALLOW = 2, 3
ALL_ACLS = {
    **dict.fromkeys(["ResourceTypeFilter", "PatternTypeFilter", "Operation", "PermissionType"], ANY),
    **dict.fromkeys(["ResourceNameFilter", "PrincipalFilter", "HostFilter"]),
}


def add_admins(kafka, sasl_address, protected):
    """Gives both brokers the users admin and worker. Returns the admin's sides."""
    protected.run("users", "add", "admin", "--admin", "--password-stdin", "--data-dir", os.path.join(protected.directory, "data"), text=PASSWORDS[0])
    admins = tuple(Side(address, login=("admin", PASSWORDS[0])) for address in (sasl_address, protected.address))
    for side in (kafka, admins[1]):
        for mechanism in scram.BITS:
            side.call("AlterUserScramCredentials", 0, {"Upsertions": [scram.upsertion(user, PASSWORDS[0], mechanism) for user in ("admin", "worker")]})
    kafka.settle()
    return admins


class Security(Episode):
    def play(self):
        self.prepare([])
        self.workers = [side.another(login=("worker", PASSWORDS[0])) for side in self.sides]
        self.step("CreateAcls", 3, {"Creations": [self.acl() for _ in range(self.random.randrange(20))]})
        self.act(15)

    def after_restart(self):
        for side in self.workers:
            side.disconnect()
        self.log_in()
        self.act(5)

    def act(self, steps):
        apis = [api for api in self.versions if not NOT_FOR_USER.match(api)]
        for _ in range(steps):
            self.administer(self.random.choice(APIS), self.sides)
            for api in self.random.choices(apis, k=4):
                if api in APIS:
                    self.administer(api, self.workers)
                else:
                    self.send_random(api, self.version(api), odd=0, sides=self.workers)

    def administer(self, api, sides):
        some = range(self.random.choice([1, 1, 2, 3]))
        match api:
            case "CreateAcls":
                request = {"Creations": [self.acl() | self.flaw(ResourceName="", Principal="anna", ResourcePatternType=PREFIXED, ResourceType=CLUSTER) for _ in some]}
            case "DeleteAcls":
                request = {"Filters": [self.filter() for _ in some]}
            case "DescribeAcls":
                request = self.filter()
            case "DescribeUserScramCredentials":
                # Kafka does not respond if it has to refuse a request with null for the users.
                request = {"Users": self.random.choice([None if sides is self.sides else [], [], *[[{"Name": self.random.choice(USERS)} for _ in some]] * 4])}
            case _:
                request = {"Deletions": [], "Upsertions": []}
                for _ in some:
                    entry = scram.upsertion(*map(self.random.choice, (USERS, PASSWORDS, (1, 2), (4096, 4096, 16384))))
                    flaw = self.flaw(Name="", Mechanism=0, Iterations=self.random.choice([4095, 16385])) if len(some) == 1 else {}
                    request[self.random.choice(["Deletions", "Upsertions", "Upsertions"])].append(entry | flaw)
        self.step(api, self.version(api), request, sides)
        if api == "AlterUserScramCredentials":
            self.log_in(self.random.choice(request["Deletions"] + request["Upsertions"]))

    def flaw(self, **values):
        return dict([self.random.choice(list(values.items()))]) if self.random.random() < 3 * generate.ODD else {}

    def acl(self):
        choice = self.random.choice
        kind = choice([TOPIC, TOPIC, GROUP, GROUP, CLUSTER, TRANSACTION])
        name = self.prefix + choice({TOPIC: ["plain", "compact", "new"], GROUP: ["classic", "consumer", "share"]}.get(kind, ["txn"]))
        patterns = [(name, LITERAL), (name[:-2], PREFIXED), (self.prefix, PREFIXED), ("*", LITERAL)]
        name, pattern = ("kafka-cluster", LITERAL) if kind == CLUSTER else choice(patterns)
        return {
            "ResourceType": kind,
            "ResourceName": name,
            "ResourcePatternType": pattern,
            "Principal": choice(["User:worker"] * 4 + ["User:*", "User:anna"]),
            "Host": choice(["*"] * 4 + ["127.0.0.1", "192.0.2.1"]),
            # Every operation; ALL, READ and WRITE more often.
            "Operation": choice([2, 2, 3, 3, 4, *range(2, 13)]),
            "PermissionType": choice([ALLOW] * 5 + [DENY]),
        }

    def filter(self):
        acl = self.acl()
        acl["PatternType"] = self.random.choice([acl["ResourcePatternType"], MATCH])
        return ALL_ACLS | {name: acl[name.removesuffix("Filter")] for name in self.random.sample(list(ALL_ACLS), 3)}

    def log_in(self, changed=None):
        """Tries a password for the credential that has changed, or for each."""
        attempts = [(user, self.random.choice(PASSWORDS), mechanism) for user in USERS for mechanism in scram.BITS]
        if changed:
            attempts = [(changed["Name"] or USERS[0], self.random.choice(PASSWORDS), changed["Mechanism"] or 1)]
        for attempt in () if self.has_diverged else attempts:
            version, connections = self.version("SaslAuthenticate"), [codec.Connection(side.address) for side in self.sides]
            self.record("SaslAuthenticate", version, {"Login": attempt}, [scram.log_in(connection, *attempt, version) for connection in connections])
            for connection in connections:
                connection.close()

    def state_requests(self):
        return {"DescribeAcls": ALL_ACLS, "DescribeUserScramCredentials": {"Users": None}, **super().state_requests()}

    def clean_up(self):
        for side, worker in zip(self.sides, self.workers, strict=True):
            worker.disconnect()
            side.call("DeleteAcls", 3, {"Filters": [ALL_ACLS]})
            for mechanism in scram.BITS:
                side.call("AlterUserScramCredentials", 0, {"Deletions": [{"Name": user, "Mechanism": mechanism} for user in USERS]})
        super().clean_up()
