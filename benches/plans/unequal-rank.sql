select a.s_suppkey, count(*) as richer from supplier a join supplier b on b.s_acctbal > a.s_acctbal
group by a.s_suppkey
