select o_orderstatus, o_orderpriority, count(distinct o_custkey) as customers
from orders group by rollup (o_orderstatus, o_orderpriority)
