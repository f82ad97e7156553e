with months as (
    select l_suppkey, date_trunc('month', l_shipdate) as month, sum(l_quantity) as quantity
    from lineitem group by all
)
select count(*) as grown
from months a join months b on a.l_suppkey = b.l_suppkey and a.month = b.month + interval 1 month
where a.quantity > b.quantity
